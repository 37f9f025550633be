"""Database drivers: loading them, connecting with time limits, and classifying their errors."""
