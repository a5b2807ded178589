"""Runs each script in scripts.txt with ProcessPoolExecutor or joblib's default backend, and then with the pool.

The two runs must have the same output, exit status and files. With SITE set to the name of a site in sites.toml,
only the scripts that are marked "remote" run, at that site. Arguments select scripts by name.
"""

import concurrent.futures
import contextlib
import copy
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

SITE = os.environ.get("SITE")
OPTIONS = {"quiet": True, **({"sites": os.path.abspath("sites.toml"), "site": SITE} if SITE else {})}
TIMEOUT = 100  # for one run, in the seconds of idle_time

# Scripts contain "import POOL", which is replaced by one of these lines. They define Executor and backend.
BACKEND = "backend = lambda: __import__('joblib').parallel_config"
PROCESSES = f"from concurrent.futures import ProcessPoolExecutor as Executor; {BACKEND}('loky')"
POOL = f"import functools, zorilla_grid; Executor = functools.partial(zorilla_grid.Executor, **{OPTIONS}); {BACKEND}('zorilla', max_workers=2, **{OPTIONS})"

# Runs the parts of main.py between lines "# %%" as the cells of a notebook.
NOTEBOOK = """
from IPython.core.interactiveshell import InteractiveShell
shell = InteractiveShell.instance()
for cell in open("main.py").read().split("# %%"):
    shell.run_cell(cell, store_history=True).raise_error()
"""


def idle_time():
    """Returns the seconds for which the average core has been idle. A busy machine thus stops this clock."""
    ticks = int(pathlib.Path("/proc/stat").read_text().split()[4])
    return ticks / os.sysconf("SC_CLK_TCK") / os.cpu_count()


def communicate(process):
    """Returns the output and the errors of a process. If it hangs, it is killed and TimeoutExpired is raised."""
    deadline = idle_time() + TIMEOUT
    while idle_time() < deadline:
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.communicate(timeout=1)
    process.kill()
    raise subprocess.TimeoutExpired(process.args, TIMEOUT)


class Script:
    def __init__(self, text):
        header, _, body = text.partition("\n")
        self.name, *marks = shlex.split(header)
        self.marks = dict(mark.partition("=")[::2] for mark in marks)
        parts = re.split(r"(?m)^--- (.*)\n", body)
        self.files = {"main.py": parts[0], **dict(zip(parts[1::2], parts[2::2]))}

    def variants(self):
        """Returns the script, and if it is marked "both", a copy without its if __name__ == "__main__"."""
        if "both" not in self.marks:
            return [self]
        other = copy.copy(self)
        other.name += "/unguarded"
        other.marks = {"hint": self.marks["both"], **self.marks}
        other.files = {**self.files, "main.py": self.files["main.py"].replace('__name__ == "__main__"', "True")}
        return [self, other]

    def run(self, imports):
        """Returns the exit status, the standard output and the changed files of a run, and its standard error."""
        with tempfile.TemporaryDirectory() as top:
            project = pathlib.Path(top, "project")
            files = {project / name: text.replace("import POOL", imports).encode() for name, text in self.files.items()}
            for path, data in files.items():
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(data)

            command = self.marks.get("run", "python main.py").replace("python", shlex.quote(sys.executable), 1)
            env = {**os.environ, "NOTEBOOK": NOTEBOOK, "IPYTHONDIR": top}
            with subprocess.Popen(command, shell=True, cwd=project, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as p:
                output, errors = communicate(p)
            found = {path: path.read_bytes() for path in project.rglob("*") if path.is_file()}
            changed = {str(path.relative_to(project)): data for path, data in found.items() if data != files.get(path)}
            return (p.returncode, output, changed), errors.decode()

    def check(self):
        """Returns a description of the difference, or None."""
        want, errors = self.run(PROCESSES.replace("ProcessPool", "ThreadPool") if "threads" in self.marks else PROCESSES)
        if want[0] or not want[1]:
            return f"the reference failed or printed nothing:\n{errors}"
        got, errors = self.run(POOL)
        hint = self.marks.get("hint") or SITE and self.marks.get("remote")
        if hint:
            return None if re.search("hint: .*" + re.escape(hint), errors) else f"got {got}, want a hint with {hint}\n{errors}"
        if got != want or re.search("hint: (?!.*/dev/shm)", errors):  # the reference runs use /dev/shm at the same time
            return f"got  {got}\nwant {want}\n{errors}"
        return None


def main():
    scripts = map(Script, re.split(r"(?m)^=== ", pathlib.Path(__file__).with_name("scripts.txt").read_text())[1:])
    scripts = [variant for script in scripts for variant in script.variants()]
    scripts = [s for s in scripts if (not SITE or "remote" in s.marks) and (s.name.partition("/")[0] in sys.argv[1:] or not sys.argv[1:])]
    with concurrent.futures.ThreadPoolExecutor(3) as threads:
        failures = [(s.name, failure) for s, failure in zip(scripts, threads.map(Script.check, scripts)) if failure]
    for name, failure in failures:
        print(f"=== {name}\n{failure}")
    print(f"{len(failures)} of {len(scripts)} scripts differ")
    sys.exit(1 if failures or not scripts else 0)


if __name__ == "__main__":
    main()
