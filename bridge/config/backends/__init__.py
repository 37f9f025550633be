"""The supported databases as data: their URLs, orderings, layouts, capabilities and rules."""
