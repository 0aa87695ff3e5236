"""The Sphinx configuration of the site. build.py prepares the source folder."""

from __future__ import annotations

import re

from docutils import nodes
from latex2mathml.converter import convert
from sphinx.application import Sphinx
from sphinx.writers.html5 import HTML5Translator

from skewbench import __version__

project = "skewbench"
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]

# Markdown as GitHub renders it.
myst_enable_extensions = ["dollarmath", "html_image", "strikethrough"]
myst_fence_as_directive = ["math"]
myst_dmath_allow_space = False
myst_heading_anchors = 6
smartquotes = False  # would turn the -- of an option into a dash
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]

autodoc_mock_imports = ["pandas", "torch"]  # only `make python` installs them
autodoc_default_options = {"members": True, "member-order": "bysource"}
autoclass_content = "both"
default_role = "literal"
maximum_signature_line_length = 80
napoleon_use_ivar = True

html_theme = "furo"
html_title = f"skewbench {__version__}"
html_static_path = html_css_files = ["site.css"]
html_copy_source = html_show_copyright = html_use_index = False
html_math_renderer = "mathml"


def write_mathml(translator: HTML5Translator, node: nodes.Element) -> None:
    """Writes a formula as MathML, which browsers render without JavaScript."""
    display = "block" if isinstance(node, nodes.math_block) else "inline"
    translator.body.append(convert(node.astext(), display=display))
    raise nodes.SkipNode


def link_pages(_app: Sphinx, _kind: str, _name: str, _object: object, _options: object, lines: list[str]) -> None:
    """Turns each docs/NAME.md in the lines of a docstring into a link."""
    lines[:] = [re.sub(r"\b(docs/[\w/]+)\.md", r":doc:`/\1`", line) for line in lines]


def setup(app: Sphinx) -> None:
    """Registers the two functions above."""
    app.connect("autodoc-process-docstring", link_pages)
    app.add_html_math_renderer("mathml", (write_mathml, None), (write_mathml, None))
