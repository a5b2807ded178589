package staging_test

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
)

// importValues is a command that prints the values of two modules, and the number of sources that Python has compiled.
const importValues = `python3 -E -S -c '
from importlib.machinery import SourceFileLoader as Loader
compiled, original = [], Loader.source_to_code
Loader.source_to_code = lambda *a, **k: compiled.append(1) or original(*a, **k)
import top, pkg.inner
print(top.value, pkg.inner.value, len(compiled))'`

// editTop returns a command that changes top.py, but not its size or modification time.
func editTop(value string) string {
	return "touch -r top.py time; echo value = " + value + " >top.py; touch -r time top.py; rm time; "
}

func newPythonSpace(t *testing.T, method string) *testSpace {
	src := t.TempDir()
	write(t, src+"/top.py", []byte("value = 1\n"), 0o644)
	write(t, src+"/pkg/inner.py", []byte("value = 2 # another size\n"), 0o644)
	return newSpace(t, method, src, "")
}

// Programs reuse the bytecode of earlier ones, but never for a source with other content.
func TestBytecodeIsReused(t *testing.T) {
	programs := []struct{ name, script, want string }{
		{"edit that is undone", editTop("7") + importValues + "; " + editTop("1"), "7 2 2"},
		{"original", importValues, "1 2 1"},
		{"reuse", importValues, "1 2 0"},
		{"no Python", "true", ""},
		{"reuse after a pause", importValues, "1 2 0"},
		{"edit", editTop("8") + importValues, "8 2 1"},
		{"restored source", importValues, "1 2 1"},
		{"removed package", "rm -r pkg", ""},
		{"restored package", importValues, "1 2 1"},
		{"edit without a cache", "rm -r __pycache__; " + editTop("9") + importValues, "9 2 1"},
		{"restored without a cache", importValues, "1 2 1"},
		{"bytecode of another source", "rm -r __pycache__ pkg/__pycache__; " + importValues +
			"; cp pkg/__pycache__/inner.* __pycache__/top.*", "1 2 2"},
		{"after foreign bytecode", importValues, "1 2 1"},
		{"cache of a source with the same size and time", "rm -r __pycache__; mkdir other; echo value = 5 >other/top.py; " +
			"touch -r top.py other/top.py; (cd other; python3 -E -S -c 'import top'); mv other/__pycache__ .", ""},
		{"after the moved cache", importValues, "1 2 1"},
	}
	if exec.Command("python3", "-c", "import sys; assert sys.version_info >= (3, 11)").Run() != nil {
		t.Skip("needs Python 3.11 or later")
	}
	forEachMethod(t, func(t *testing.T, method string) {
		for _, globs := range [][]string{nil, {"**"}} {
			s := newPythonSpace(t, method)
			for _, p := range programs {
				if got := strings.TrimSpace(s.run(p.script)); got != p.want {
					t.Errorf("%s, with globs %q: printed %q, want %q", p.name, globs, got, p.want)
				}

				to, _ := s.reset(selecting(t, globs...))
				results := slices.Collect(maps.Keys(listing(t, to)))
				if slices.ContainsFunc(results, func(name string) bool { return strings.Contains(name, "pyc") }) {
					t.Errorf("%s, with globs %q: bytecode is among the results %q", p.name, globs, results)
				}
			}
		}
	})
}

// A cache passes nothing but the bytecode of inputs to the next program, also if the program has only added to it.
func TestCacheKeepsOnlyBytecode(t *testing.T) {
	const (
		header = "0123456789abcdef"
		kept   = "./__pycache__\n./__pycache__/top.cpython-312.pyc\n"
	)
	forEachMethod(t, func(t *testing.T, method string) {
		s := newPythonSpace(t, method)
		s.run("mkdir __pycache__; printf " + header + " >__pycache__/top.cpython-312.pyc")
		s.reset(staging.Selection{})

		s.run(`printf ` + header + ` >hard; cp hard soft; cd __pycache__; mkdir dir
			for name in data other.cpython-312.pyc top.cpython-36.pyc top.cpython-312-pytest-9.0.pyc; do cp ../soft $name; done
			ln ../hard top.cpython-38.pyc; ln -s top.cpython-312.pyc top.cpython-39.pyc; mkfifo top.cpython-310.pyc
			echo short >top.cpython-311.pyc`)
		to, _ := s.reset(staging.Selection{})
		if got := listing(t, to)["hard"]; got != header {
			t.Errorf("a result that is a hard link to bytecode has %q, want %q", got, header)
		}
		if got := s.run("find . -path '*pyc*' | sort"); got != kept {
			t.Errorf("the next program finds %q, want %q", got, kept)
		}

		own := t.TempDir()
		write(t, own+"/__pycache__/own", nil, 0o600)
		must(t, s.AddTaskInputs(t.Context(), own))
		if got := s.run("ls __pycache__"); got != "own\n" {
			t.Errorf("a task with a cache among its own inputs finds %q", got)
		}
	})
}
