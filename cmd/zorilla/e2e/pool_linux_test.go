package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// pythonPath returns a path below the directory of the Python package.
func pythonPath(names ...string) string {
	dir, _ := filepath.Abs("../../../launcher/python")
	return filepath.Join(dir, filepath.Join(names...))
}

// pythonTests runs a file of Python tests on this machine, in an empty directory, and checks for leftover
// files.
func pythonTests(t *testing.T, file string, debs ...string) {
	testbed.Require(t, append(debs, "python3-cloudpickle")...)
	requireZorilla(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	home := hermetic.TempDir(t)
	tmp := t.TempDir()
	cmd := exec.CommandContext(ctx, "/usr/bin/python3", pythonPath("tests", file), "-v")
	cmd.Dir = t.TempDir()
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1", "TMPDIR="+tmp, "ZORILLA_PILOT=",
		"HOME="+home, "XDG_STATE_HOME=", "XDG_CACHE_HOME=", "XDG_CONFIG_HOME=")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	e2e.Eventually(t, "no temporary file is left", waitTimeout, func() bool {
		left, err := os.ReadDir(tmp)
		return err == nil && len(left) == 0
	})
}

func TestPythonPool(t *testing.T) {
	t.Parallel()
	pythonTests(t, "test_pool.py", "python3-numpy")
}

func TestPythonPoolFollowsChanges(t *testing.T) {
	t.Parallel()
	pythonTests(t, "test_changes.py")
}

func TestPythonPoolBlamesHosts(t *testing.T) {
	t.Parallel()
	pythonTests(t, "test_hosts.py")
}

func TestPythonPoolPassesCPythonTests(t *testing.T) {
	longTest(t)
	pythonTests(t, "test_cpython.py", "libpython3.11-testsuite")
}

// pythonUser returns a user with the hosts a and b, which have one slot each.
func pythonUser(t *testing.T) *sessionUser {
	longTest(t)
	testbed.Require(t, "python3-cloudpickle")
	hosts := testbed.OddHosts(t, testbed.Oddity{Name: "a"}, testbed.Oddity{Name: "b"})
	u := newSessionUser(t, hosts.Net, hostSite(hosts.Host("a"), 1)+hostSite(hosts.Host("b"), 1))
	u.env = append(u.env, "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1", "VIRTUAL_ENV=", "CONDA_PREFIX=")
	return u
}

// inPool returns a shell command that runs Python code with an Executor in the variable pool.
func inPool(options, code string) string {
	return "/usr/bin/python3 - <<'END'\nimport os, socket, time, zorilla_grid\npool = zorilla_grid.Executor(" + options + ")\n" + code + "\nEND"
}

func TestPythonPoolOnHosts(t *testing.T) {
	u := pythonUser(t)
	const where = `hosts = set()
while not (hosts and pool._scheduler._unusable):
    hosts.update(pool.map(lambda _: time.sleep(0.2) or socket.gethostname(), range(4)))
print(hosts)`

	// A host with a different Python version gets no calls.
	other := testbed.Conda(t, "python39", "python=3.9")
	u.run(fmt.Sprintf(`(cat ~/.config/zorilla/sites.toml; echo 'setup = ["mkdir -p /tmp/bin", "ln -sf %s/bin/python3 /tmp/bin/$(readlink /usr/bin/python3)", "PATH=/tmp/bin:%[1]s/bin:$PATH"]') >other.toml`, other), "")
	u.run(inPool(`sites="other.toml"`, where), `(?s)b\).* 3\.9.*virtual environment.*\{'a'\}`)
	u.run("! "+inPool(`sites="other.toml", site="b"`, where), `BrokenPool: .* 3\.9`)

	// A busy pool yields a slot to a run in the same session.
	u.run("zorilla up && zorilla run -n 2 true", "")
	u.run(inPool("", `calls = [pool.submit(time.sleep, 0.2) for _ in range(10000)]
calls[20].result()
assert os.system("zorilla run echo between") == 0
pool.shutdown(cancel_futures=True)`), "(?m)^between$")

	// A call is run again if its host dies.
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		b := u.Host("b")
		if _, err := b.Exec(t.Context(), "timeout", "200", "sh", "-c", "until test -e /tmp/runs; do sleep 0.1; done"); err == nil {
			b.Kill()
		}
	})
	u.run(inPool("", `def call(i):
    if socket.gethostname() == "b":
        open("/tmp/runs", "w"); print("at b"); time.sleep(1000)
    return time.sleep(0.2) or i
print(sum(pool.map(call, range(50))))`), "(?sm)at b.*^1225$")
}

func TestPythonPoolOnBrokenHosts(t *testing.T) {
	pythonUser(t).run("cp ~/.config/zorilla/sites.toml . && /usr/bin/python3 "+pythonPath("tests", "test_hosts.py")+" -v", "")
}

// Remote workers get read-only copies of mapped arrays. Several pools share a few file descriptors.
func TestPythonPoolWithArraysOnHosts(t *testing.T) {
	u := pythonUser(t)
	testbed.Require(t, "python3-numpy")
	u.run("ulimit -n 256; "+inPool(`site="a"`, `import numpy
m = numpy.memmap("out.bin", int, "w+", shape=(400, 100))
for value in 1, 2:
    m[:] = value
    assert pool.submit(numpy.sum, m[:, ::2]).result() == value * 20_000
print(repr(pool.submit(lambda row: row.fill(0), m[3]).exception()))

pools = [pool, zorilla_grid.Executor(site="b"), *(zorilla_grid.Executor(1, site="local:") for _ in "cd")]
arrays = [numpy.full(10_000, i) for i in range(400)]
for future in [p.submit(lambda x: x, arrays) for p in pools]:
    assert [a[0] for a in future.result()] == list(range(400))
files = [open(os.devnull) for _ in range(180)]`), "ValueError.*read-only.*memmap")
}

// inEnvironment runs a shell command in a new virtual environment with cloudpickle and the given packages.
func inEnvironment(t *testing.T, dir string, env []string, packages, line string) {
	testbed.Require(t, "python3-venv")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec",
		"/usr/bin/python3 -m venv .venv; PATH=$PWD/.venv/bin:$PATH; pip -q install --no-compile cloudpickle "+packages+"\n"+line)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	cmd.Env = append(env, "HOME="+os.Getenv("HOME"), // pip's configuration is there
		"XDG_CACHE_HOME="+hermetic.TempDir(t), "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}

// The hosts install the packages of the pool's environment. The pool downloads them for the background
// session.
func TestPythonPoolWithPackages(t *testing.T) {
	u := pythonUser(t)
	u.run("zorilla up", "")
	inEnvironment(t, u.Dir, u.env, "joblib", `timeout 400 python - <<END
import joblib, socket, time, zorilla_grid
hosts = set()
with joblib.parallel_config("zorilla"):
    while hosts != {"a", "b"}:
        hosts.update(joblib.Parallel()(joblib.delayed(lambda: time.sleep(0.3) or socket.gethostname())() for _ in range(4)))
END`)
}

func TestPythonPoolMatchesProcessPool(t *testing.T) {
	longTest(t)
	env := append(os.Environ(), "XDG_STATE_HOME="+t.TempDir(), "TESTS="+pythonPath("tests"))
	// Without compiled modules, most of the time would be spent on imports.
	inEnvironment(t, t.TempDir(), env, "--compile scikit-learn pandas ipython", `python "$TESTS/test_differential.py"`)
}

func TestPythonPoolMatchesProcessPoolOnHosts(t *testing.T) {
	u := pythonUser(t)
	testbed.Require(t, "python3-numpy")

	// The script ends each of its programs that hangs, so it needs no timeout as a whole.
	line := "cp ~/.config/zorilla/sites.toml . && SITE=a /usr/bin/python3 " + pythonPath("tests", "test_differential.py")
	out, err := u.commandContext(t.Context(), line).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

func TestPythonPoolWithPrograms(t *testing.T) {
	longTest(t)
	env := append(os.Environ(), "XDG_STATE_HOME="+t.TempDir(), "CONFIG="+t.TempDir(), "TESTS="+pythonPath("tests"))
	inEnvironment(t, t.TempDir(), env, "scikit-learn ipykernel", `export XDG_CONFIG_HOME="$CONFIG"
mkdir "$XDG_CONFIG_HOME/zorilla"
printf '[site.here]\nurl = "local:"\n' >"$XDG_CONFIG_HOME/zorilla/sites.toml"
python "$TESTS/test_programs.py" -v`)
}
