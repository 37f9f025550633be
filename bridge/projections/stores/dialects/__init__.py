"""The statements and the transaction guard of each database that can hold a read model."""
