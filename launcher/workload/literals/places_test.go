package literals_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

func TestHasPath(t *testing.T) {
	for text, want := range map[string]bool{
		"/home/me/p":               true,
		"/home/me/p/data":          true,
		"-I/home/me/p/include":     true,
		"/usr/lib:/home/me/p/lib":  true,
		"sqlite:////home/me/p/db":  true,
		"cd /home/me/p && make":    true,
		"/home/me/p2 /home/me/p/x": true,
		"/home/me/p2":              false,
		"/home/me/p.old/x":         false,
		"/mnt/home/me/p":           false,
		"host:/home/me/p":          false,
	} {
		if got := literals.HasPath(text, "/home/me/p"); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestFindPlaces(t *testing.T) {
	skip.UnlessShell(t)
	names := literals.Places{NamesRoot: true}
	for _, c := range []struct {
		command, files string
		want           literals.Places
	}{
		{"sh a.sh", "a.sh=date >ROOT/out", names},
		{"python3 a.py", "a.py=import b|b.py=open('ROOT/data')", names},
		{"./sim in.yaml", "sim=|in.yaml=out: ROOT/results", names},
		{"python3 a.py", "a.py=# ROOT\nopen('ROOT-old/x')|unused.py=open('ROOT')|unused.yaml=a: ROOT", literals.Places{NamesAbsolute: true}},
		{"sh a.sh", "a.sh=date >../out", literals.Places{LeavesRoot: true}},
		{"sh a.sh", `a.sh=up=$(dirname "$PWD")`, literals.Places{LeavesRoot: true}},
		{"python3 a.py", "a.py=up = Path(__file__).resolve().parent.parent", literals.Places{LeavesRoot: true}},
		{"python3 bin/a.py", "bin/a.py=top = Path(__file__).resolve().parents[1]", literals.Places{}},
		{"sh bin/a.sh", "bin/a.sh=cd $(dirname $0)/..; echo {1..3}", literals.Places{}},
		{"python3 a.py", "a.py=os.replace(tempfile.mkstemp()[1], 'out')", literals.Places{MovesTemporary: true}},
		{"python3 a.py", "a.py=os.replace(tempfile.mkstemp(dir='.')[1], 'out')", literals.Places{}},
		{"sh a.sh", "a.sh=mkdir -p ~/models", literals.Places{NamesHome: true}},
		{"sh a.sh", `a.sh=date >"$HOME/log"`, literals.Places{NamesHome: true}},
		{"python3 a.py", "a.py=models = Path.home() / 'models'", literals.Places{NamesHome: true}},
		{"python3 a.py", "a.py=h = os.environ['HOME']", literals.Places{NamesHome: true}},
		{"sh a.sh", "a.sh=cd /tmp/$USER/project", literals.Places{NamesAbsolute: true}},
		{"python3 a.py", "a.py=open('/dev/null'); route('/no-such-directory/v1')", literals.Places{}},
		{"python3 a.py", "a.py=connect('study.db')", literals.Places{SharesFiles: true}},
		{"python3 a.py", "a.py=here = dirname(__file__)\nup = dirname(here)", literals.Places{MayLeaveRoot: true}},
		{"python3 a.py", "a.py=Path(tempfile.mktemp()).replace('out')", literals.Places{MovesTemporary: true}},
		{"make", "Makefile=all:\n\tcp a ../results", literals.Places{LeavesRoot: true}},
		{"make", "Makefile=all:\n\trm -rf .venv", literals.Places{RemovesEnvironment: true}},
		{"sh a.sh", "a.sh=rm -rf .[a-z]*", literals.Places{RemovesEnvironment: true}},
		{"sh a.sh", "a.sh=rm -rf .venv", literals.Places{RemovesEnvironment: true}},
		{"sh a.sh", `a.sh=rm -rf "$VIRTUAL_ENV"`, literals.Places{RemovesEnvironment: true}},
		{"python3 a.py", "a.py=shutil.rmtree('.venv')", literals.Places{RemovesEnvironment: true}},
		{"sh a.sh", "a.sh=rm -f out; . .venv/bin/activate", literals.Places{}},
	} {
		insertRoot := func(p *literals.Program) {
			files, _ := filepath.Glob(filepath.Join(p.Root, "*.*"))
			for _, file := range files {
				text, err := os.ReadFile(file)
				must(t, err)
				must(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(text), "ROOT", p.Root)), 0o600))
			}
		}
		found, _ := find(t, c.command, c.files, insertRoot)
		found.Places.RootSource = ""
		found.Places.MayLeaveRoot = found.Places.MayLeaveRoot && !found.Places.LeavesRoot
		if found.Places != c.want {
			t.Errorf("%s with %q: found %+v", c.command, c.files, found.Places)
		}
	}
}
