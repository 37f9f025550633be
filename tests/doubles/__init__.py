"""In-memory journals and a broker, which the contract suites hold to the real ones."""
