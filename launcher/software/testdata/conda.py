"""Makes a conda environment in ./env without conda and without a channel on the network.

The script writes two small packages to a local channel directory. Like real packages, one of them has
its installation prefix in a text file, and has an activation script.
"""
import asyncio, hashlib, io, json, os, tarfile
import rattler

PREFIX = "/opt/placeholder_" + "p" * 60  # placeholder that the installer replaces with the final path
here = os.getcwd()


def package(name, files, depends=()):
    """Writes one package; files: path -> (content, mode, has the prefix)."""
    archive = f"channel/linux-64/{name}-1.0-0.tar.bz2"
    index = {"name": name, "version": "1.0", "build": "0", "build_number": 0, "depends": list(depends), "subdir": "linux-64"}
    paths = []
    with tarfile.open(archive, "w:bz2") as tar:
        def add(path, content, mode=0o644):
            info = tarfile.TarInfo(path)
            info.size, info.mode = len(content), mode
            tar.addfile(info, io.BytesIO(content))
        for path, (content, mode, prefix) in files.items():
            add(path, content, mode)
            entry = {"_path": path, "path_type": "hardlink", "size_in_bytes": len(content), "sha256": hashlib.sha256(content).hexdigest()}
            paths.append(entry | ({"prefix_placeholder": PREFIX, "file_mode": "text"} if prefix else {}))
        add("info/index.json", json.dumps(index).encode())
        add("info/paths.json", json.dumps({"paths": paths, "paths_version": 1}).encode())
    data = open(archive, "rb").read()
    return os.path.basename(archive), index | {"md5": hashlib.md5(data).hexdigest(), "sha256": hashlib.sha256(data).hexdigest(), "size": len(data)}


async def install():
    channel = rattler.Channel("file://" + here + "/channel")
    records = await rattler.solve([channel], ["tool"], platforms=["linux-64", "noarch"])
    await rattler.install(records, target_prefix=here + "/env", cache_dir=here + "/cache")


for subdir in ("linux-64", "noarch"):
    os.makedirs(f"channel/{subdir}", exist_ok=True)
packages = dict([
    package("python", {"bin/python": (b'#!/bin/sh\nexec /usr/bin/python3 "$@"\n', 0o755, False), "lib/python3.11/site-packages/x": (b"", 0o644, False)}),
    package("tool", {"bin/mytool": (f'#!/bin/sh\necho "{PREFIX} $TOOL_DATA"\n'.encode(), 0o755, True),
                     "etc/conda/activate.d/tool.sh": (b'export TOOL_DATA="$CONDA_PREFIX/share"\n', 0o644, False)}, ["python"]),
])
for subdir, content in (("linux-64", packages), ("noarch", {})):
    with open(f"channel/{subdir}/repodata.json", "w") as out:
        json.dump({"info": {"subdir": subdir}, "packages": content, "packages.conda": {}}, out)
asyncio.run(install())
os._exit(0)  # rattler's threads can crash Python during a normal shutdown
