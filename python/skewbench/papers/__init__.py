"""Published tables and claims, compared with our runs."""
