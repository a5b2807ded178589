package project_test

import (
	"cmp"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestRelativePaths(t *testing.T) {
	const root = "/tmp/zorilla-1000/s-abcdefgh/w/" + staging.ProjectDir
	for _, tt := range []struct{ text, want string }{ // an empty want means no change
		{`  File "` + root + `/lib/sim.py", line 3`, `  File "lib/sim.py", line 3`},
		{"at f (file://" + root + "/a.mjs:1:2)", "at f (a.mjs:1:2)"},
		{"\x1b[35m" + root + "/a\x1b[0m \xff\r\n", "\x1b[35ma\x1b[0m \xff\r\n"},
		{"PATH=/bin:" + root + ":" + root + "/bin", "PATH=/bin:.:bin"},
		{`'C:\\Temp\\w\\_\\_\\zorilla\\a.py'`, `'a.py'`},
		{root + "-other/a", ""},
		{"/my disk" + root + "/a", ""},
		{"/home/me/zorilla/a", ""},
	} {
		if got, want := project.RelativePaths(tt.text), cmp.Or(tt.want, tt.text); got != want {
			t.Errorf("RelativePaths(%q) = %q, want %q", tt.text, got, want)
		}
	}
}
