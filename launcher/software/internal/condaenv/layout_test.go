package condaenv

import "testing"

func TestLayoutOfWindows(t *testing.T) {
	t.Parallel()
	l := layout{windows: true, python: "3.12"}
	for name, want := range map[string]string{
		"Lib/site-packages/Mine.py":     "lib/python3.12/site-packages/Mine.py",
		"lib/R/library/x/DESCRIPTION":   "lib/R/library/x/DESCRIPTION",
		"Scripts/tool":                  "bin/tool",
		"share/model.bin":               "share/model.bin",
		"Library/bin/z.dll":             "",
		"etc/conda/activate.d/mine.bat": "",
	} {
		if got := l.onHost(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}

	const text, want = `A='/zorilla-prefix\Library\share\proj' B='a\n'`, `A='/zorilla-prefix/share/proj' B='a\n'`
	if got := l.withSlashes([]byte(text)); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
