package literals_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestFindRenamedDirectories(t *testing.T) {
	skip.UnlessShell(t)
	for _, c := range []struct {
		command, files string
		want           bool
	}{
		{python, "a.py=try: os.rename('data', 'old')\nexcept OSError: pass", true},
		{python, "a.py=Path('data').rename('old')", true},
		{python, "a.py=os.replace(choose(), 'old')", true},
		{"Rscript a.R", "a.R=file.rename('data', 'old')", true},
		{"node a.js", "a.js=fs.renameSync('data', 'old')", true},
		{"sh a.sh", "a.sh=mv data old", true},

		{python, "a.py=os.rename('data/x', 'y'); os.rename('new', 'old')", false},
		{python, "a.py=os.replace(choose() + '.tmp', 'result')", false},
		{python, "a.py=shutil.move('data', 'old'); frame.rename(columns=names); 'data'.replace(a, b)", false},
		{"sh a.sh", "a.sh=mv data/x old; mv $(choose) new", false},
	} {
		found, _ := find(t, c.command, c.files+"|data/x=")
		if found.MayRenameDir != c.want {
			t.Errorf("%s with %q: MayRenameDir is %t, want %t", c.command, c.files, found.MayRenameDir, c.want)
		}
	}
}
