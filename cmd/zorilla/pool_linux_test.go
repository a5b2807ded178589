package main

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
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// pythonPath returns a path below the directory of the Python package.
func pythonPath(names ...string) string {
	dir, _ := filepath.Abs("../../launcher/python")
	return filepath.Join(dir, filepath.Join(names...))
}

// pythonTests runs a file of Python tests on this machine, in an empty directory, and looks for leftovers.
func pythonTests(t *testing.T, file string, debs ...string) {
	testbed.Require(t, append(debs, "python3-cloudpickle")...)
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	home, tmp := t.TempDir(), t.TempDir()
	cmd := exec.CommandContext(ctx, "/usr/bin/python3", pythonPath("tests", file), "-v")
	cmd.Dir, cmd.WaitDelay = t.TempDir(), time.Second
	cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1", "TMPDIR="+tmp, "ZORILLA_PILOT=",
		"HOME="+home, "XDG_STATE_HOME=", "XDG_CACHE_HOME=", "XDG_CONFIG_HOME=")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	e2e.Eventually(t, "no temporary file is left", patience, func() bool { return len(leftFiles(tmp)) == 0 })
}

func TestPythonPool(t *testing.T) {
	t.Parallel()
	pythonTests(t, "test_pool.py")
}

func TestPythonPoolAsCPythonWants(t *testing.T) {
	longTest(t)
	pythonTests(t, "test_cpython.py", "libpython3.11-testsuite")
}

// pythonUser has two hosts of one slot, a and b.
func pythonUser(t *testing.T) *sessionUser {
	longTest(t)
	testbed.Require(t, "python3-cloudpickle")
	hosts := testbed.OddHosts(t, testbed.Oddity{Name: "a"}, testbed.Oddity{Name: "b"})
	u := newSessionUser(t, hosts.Net, hostSite(hosts.Host("a"), 1)+hostSite(hosts.Host("b"), 1))
	u.env = append(u.env, "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1", "VIRTUAL_ENV=", "CONDA_PREFIX=")
	return u
}

// inPool returns a line of sh that runs Python code with a pool.
func inPool(options, code string) string {
	return "/usr/bin/python3 - <<'END'\nimport os, socket, time, zorilla_grid\npool = zorilla_grid.Executor(" + options + ")\n" + code + "\nEND"
}

func TestPythonPoolOnHosts(t *testing.T) {
	u := pythonUser(t)
	const where = `hosts = set()
while not (hosts and pool._scheduler._unfit):
    hosts.update(pool.map(lambda _: time.sleep(0.2) or socket.gethostname(), range(4)))
print(hosts)`

	// A host whose login leads to another Python gets no calls.
	other := testbed.Conda(t, "python39", "python=3.9")
	u.does(fmt.Sprintf(`(cat sites.toml; echo 'setup = ["mkdir -p /tmp/bin", "ln -sf %s/bin/python3 /tmp/bin/$(readlink /usr/bin/python3)", "PATH=/tmp/bin:%[1]s/bin:$PATH"]') >other.toml`, other), "")
	u.does(inPool(`sites="other.toml"`, where), `(?s)site b\) has Python 3.9.*virtual environment.*\{'a'\}`)
	u.does("! "+inPool(`sites="other.toml", site="b"`, where), `BrokenPool: .* has Python 3.9`)

	// A busy pool lets a run of its session have a slot.
	u.does("zorilla up && zorilla run -n 2 true", "")
	u.does(inPool("", `calls = [pool.submit(time.sleep, 0.2) for _ in range(10000)]
calls[20].result()
assert os.system("zorilla run echo between") == 0
pool.shutdown(cancel_futures=True)`), "(?m)^between$")

	// The call of a host that dies runs again.
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		b := u.Host("b")
		if _, err := b.Exec(t.Context(), "timeout", "200", "sh", "-c", "until test -e /tmp/runs; do sleep 0.1; done"); err == nil {
			b.Kill()
		}
	})
	u.does(inPool("", `def call(i):
    if socket.gethostname() == "b":
        open("/tmp/runs", "w"); print("at b"); time.sleep(1000)
    return time.sleep(0.2) or i
print(sum(pool.map(call, range(50))))`), "(?sm)at b.*^1225$")
}

// inEnvironment runs a line of sh in a new virtual environment with cloudpickle and other packages.
func inEnvironment(t *testing.T, dir string, env []string, packages, line string) {
	testbed.Require(t, "python3-venv")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec",
		"/usr/bin/python3 -m venv .venv; PATH=$PWD/.venv/bin:$PATH; pip -q install --no-compile cloudpickle "+packages+"\n"+line)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(env, "HOME="+os.Getenv("HOME"), // it names the registries
		"XDG_CACHE_HOME="+t.TempDir(), "PYTHONPATH="+pythonPath(), "PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}

// The hosts install the packages of the pool's environment, which it fetches for a session in the background.
func TestPythonPoolWithPackages(t *testing.T) {
	u := pythonUser(t)
	u.does("zorilla up", "is up")
	inEnvironment(t, u.Dir, u.env, "joblib", `timeout 400 python - <<END
import joblib, socket, time, zorilla_grid
hosts = set()
with joblib.parallel_config("zorilla"):
    while hosts != {"a", "b"}:
        hosts.update(joblib.Parallel()(joblib.delayed(lambda: time.sleep(0.3) or socket.gethostname())() for _ in range(4)))
END`)
}

func TestPythonPoolWithPrograms(t *testing.T) {
	longTest(t)
	env := append(os.Environ(), "XDG_STATE_HOME="+t.TempDir(), "TESTS="+pythonPath("tests"))
	inEnvironment(t, t.TempDir(), env, "scikit-learn ipykernel", `printf '[site.here]\nurl = "local:"\n' >sites.toml; python "$TESTS/test_programs.py" -v`)
}
