"""Compare a journal with its topics (decision 168). No other code joins rows with records."""
