# Applies the changes that were made to an environment after the packages were installed. The arguments are the
# directory site-packages, a zip file with the new and changed files, and a JSON list of the removed files.
# The names of the files are relative to site-packages.
import glob
import json
import os
import shutil
import sys
import zipfile

site, changed, removed = sys.argv[1:]


def remove(name):
    path = os.path.join(site, name)
    folder, base = os.path.split(path)
    cached = glob.escape(os.path.join(folder, "__pycache__", base[: -len(".py")])) + ".*.pyc"
    for file in [path] + (glob.glob(cached) if base.endswith(".py") else []):
        if os.path.lexists(file):
            os.remove(file)


with open(removed) as f:
    for name in json.load(f):
        remove(name)
with zipfile.ZipFile(changed) as archive:
    for entry in archive.infolist():
        remove(entry.filename)
        path = os.path.normpath(os.path.join(site, entry.filename))  # archive.extract would drop ".."
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with archive.open(entry) as source, open(path, "wb") as target:
            shutil.copyfileobj(source, target)
        os.chmod(path, entry.external_attr >> 16 & 0o777)
