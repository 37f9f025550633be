"""`bridge status`: the lag and the problems of each journal's relay."""
