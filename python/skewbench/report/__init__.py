"""Tables, figures, findings and the HTML report of a sweep."""
