"""A shop that takes orders, and keeps a total for each customer."""
