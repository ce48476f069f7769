"""Hooks for MkDocs."""

import json
from pathlib import Path


def on_post_build(config):
    """Removes the developer documentation from the search index, where it would hide the user pages."""
    path = Path(config["site_dir"], "search", "search_index.json")
    index = json.loads(path.read_text(encoding="utf-8"))
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith("dev/")]
    path.write_text(json.dumps(index), encoding="utf-8")
