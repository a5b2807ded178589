"""Installs the conda packages of the pixi-pack archive that is unpacked in ./pack.

Usage: pixi.py PREFIX true|false. The second argument allows install scripts to run.
"""
import asyncio
import os
import pathlib
import sys

import rattler

directory = pathlib.Path("pack/channel").resolve()
channel = rattler.Channel(directory.as_uri())
records = [r for path in directory.glob("*/repodata.json") for r in rattler.RepoData.from_path(path).into_repo_data(channel)]
asyncio.run(rattler.install(records, sys.argv[1], cache_dir=pathlib.Path("conda-cache").resolve(),
                            execute_link_scripts=sys.argv[2] == "true", show_progress=False))
os._exit(0)  # rattler's threads can crash Python during a normal shutdown
