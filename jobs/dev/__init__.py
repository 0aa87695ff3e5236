"""Tools for developers, which make starts."""
