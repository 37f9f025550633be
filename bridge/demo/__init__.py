"""`bridge demo`: read one journal both with a timestamp cursor and with bridge."""
