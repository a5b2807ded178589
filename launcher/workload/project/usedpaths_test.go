package project_test

import (
	"os"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestUsedPaths(t *testing.T) {
	compiled := "\x7fELF" + strings.Repeat("\x00", 100_000)
	for _, c := range []struct {
		name   string
		text   string
		mode   os.FileMode
		inRoot string
		above  string
	}{
		{"list", "ROOT/raw/a.fq,ROOT/raw/b.fq\nROOT/raw/a.fq\n", 0o644, "raw/a.fq* raw/b.fq*", ""},
		{"computed name", "ROOT/raw/s$i.fq", 0o644, "raw/s*", ""},
		{"space", `"ROOT/my data/a"`, 0o644, "my*", ""},
		{"other directories", "ROOT2/raw ROOT/../raw", 0o644, "", ""},
		{"root", "cd ROOT/; cat ROOT/raw", 0o644, ". raw*", ""},
		{"compiled program", compiled + "ROOT/build/lib\x00../../results/a\x00", 0o755, "build/lib*", "results"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tree(t, "p", "p/.gitignore=ignored")
			p, _ := begin(t, project.Options{ReadsDir: true}, "")
			check(t, os.WriteFile("file.sh", []byte(strings.ReplaceAll(c.text, "ROOT", p.Root)), c.mode))
			check(t, os.WriteFile("ignored", []byte(p.Root+"/unused"), 0o644))
			check(t, os.WriteFile("log", []byte("cwd: "+p.Root+"\n"), 0o644))
			check(t, p.Scan())

			used := p.Contents.UsedPaths(nil)
			if strings.Join(used.InRoot, " ") != c.inRoot || strings.Join(used.Above, " ") != c.above {
				t.Errorf("got %q, want %q and %q", used, c.inRoot, c.above)
			}
		})
	}
}
