"""Every hint with which a relay stops is followed word for word."""
