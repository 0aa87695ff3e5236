"""Result files and stored runs."""
