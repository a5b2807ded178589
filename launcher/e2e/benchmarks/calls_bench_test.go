package benchmarks_test

import (
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// calls returns a row of the table for Python calls on this machine. The arguments are those of
// testdata/calls.py. The target for arrays is 1.2 times the speed of Ray.
//
// Ray listens on all interfaces, so the pools run in the client's namespace of a test network.
func (t *tableRun) calls(work string, calls, bytes int) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		h := e2e.NewBench(b, testbed.SSH(b))
		source, err := filepath.Abs("../../python")
		must(b, err)
		pool := func(env, name string) func() time.Duration {
			return func() time.Duration {
				cmd := t.command(h, python(env), "-B", testdata(b, "calls.py"), name, work, strconv.Itoa(scaled(calls)), strconv.Itoa(bytes))
				cmd.Dir = b.TempDir()
				cmd.Env = append(cmd.Env, "PYTHONPATH="+source, "PATH="+t.dir+":/usr/bin:/bin")
				return parseTime(b, output(b, cmd))
			}
		}
		plain := testbed.Venv(b, "numpy", "numpy", "cloudpickle")
		t.have(b, "Python", nil, python(plain), "--version")
		t.have(b, "numpy", nil, packageVersion(plain, "numpy")...)
		list := []contender{{zorilla, pool(plain, "zorilla")}}
		ray, err := testbed.TryVenv(b, "numpy-ray", "numpy", "ray")
		if t.have(b, "Ray", err, packageVersion(ray, "ray")...) {
			list = append(list, contender{"Ray", pool(ray, "ray")})
		}
		dask, err := testbed.TryVenv(b, "numpy-dask", "numpy", "distributed")
		if t.have(b, "Dask", err, packageVersion(dask, "distributed")...) {
			list = append(list, contender{"Dask", pool(dask, "dask")})
		}
		list = append(list, contender{"ProcessPoolExecutor", pool(plain, "processes")})
		if work == "empty" || work == "shared" { // Python's manual recommends chunks for long lists
			list = append(list, contender{"ProcessPoolExecutor in chunks", pool(plain, "chunks")})
		}
		return compete(b, 3, list)
	}
}

func python(env string) string { return filepath.Join(env, "bin", "python") }

// packageVersion returns a command that prints the version of a Python package.
func packageVersion(env, name string) []string {
	return []string{python(env), "-c", "import importlib.metadata, sys; print(importlib.metadata.version(sys.argv[1]))", name}
}
