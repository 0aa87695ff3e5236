"""Tools that fetch and prepare datasets and rebuild published splits."""
