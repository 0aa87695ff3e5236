"""Fills the templates of HTML pages."""

import jinja2

from skewbench import paths


def fill_template(name: str, **values: object) -> str:
    """Renders a template, such as "report/templates/table.html". Values are escaped for HTML."""
    loader = jinja2.FileSystemLoader(paths.PACKAGE)
    environment = jinja2.Environment(
        loader=loader, autoescape=True, trim_blocks=True, lstrip_blocks=True, undefined=jinja2.StrictUndefined
    )
    return environment.get_template(name).render(values)
