package command_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

func TestScripts(t *testing.T) {
	t.Parallel()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{
		"job.sh":     ". ./settings\r\n./tool\r\nwc data.csv\r\n",
		"settings":   "A=1\r\n",
		"tool":       "#!/bin/sh\r\necho\r\n",
		"lib/dos.sh": "echo\r\n",
		"marked.py":  "\uFEFFprint()\n",
		"sim.py":     "print()\n",
		"data.csv":   "a,b\r\n",
		"install.sh": "#!/bin/sh\n" + strings.Repeat("echo\n", 200) + "exit\n\x00\r\n",
		"Makefile":   "all:\r\n\techo\r\n",
	}
	os.Mkdir(filepath.Join(dir, "lib"), 0o755)
	for name, text := range files {
		os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755)
	}

	const guessed = "job.sh lib/dos.sh tool"
	for _, tt := range []struct {
		words []string
		want  string // the corrected files; "?" marks a doubtful one
	}{
		{[]string{"bash", "job.sh"}, "job.sh settings tool"},
		{[]string{"./tool"}, "tool"},
		{[]string{"time ./tool data.csv"}, "tool"},
		{[]string{"wc", "lib/dos.sh"}, ""},
		{[]string{"time", "wc", "lib/dos.sh"}, ""},
		{[]string{"bash", "install.sh"}, ""},
		{[]string{"make"}, "Makefile " + guessed},
		{[]string{"python3", "sim.py", "."}, "job.sh? lib/dos.sh? tool?"},
		{[]string{"python3", "-u", "marked.py"}, "job.sh lib/dos.sh marked.py tool"},
		{[]string{"chmod +x tool; python3 sim.py"}, guessed},
		{[]string{"perl", "-ne", "print", "data.csv"}, guessed},
		{[]string{"bash", "{}", "data.csv"}, guessed},
		{[]string{"python3", "sim.py", "--in=tool", "lib"}, "job.sh lib/dos.sh? tool?"},
		{[]string{"python3 sim.py lib/*.sh <job.sh"}, "job.sh? lib/dos.sh? tool"},
	} {
		c, err := command.Read(dir, tt.words)
		if err != nil {
			t.Fatal(err)
		}
		scripts := c.ScriptsIn(dir)

		var got []string
		for _, name := range slices.Sorted(maps.Keys(files)) {
			text, correction := scripts.Correct(filepath.Join(dir, name), fs.ModePerm)
			if correction == command.Doubtful {
				got = append(got, name+"?")
			}
			if text != nil {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%q: got %q, want %q", tt.words, got, tt.want)
		}
	}
}

func TestAlteredScript(t *testing.T) {
	t.Parallel()
	const text = "#!/bin/sh\n#SBATCH -c 2\necho é\n"
	dir := t.TempDir()
	file := filepath.Join(dir, "job")
	for seed := range textfiletest.Seeds {
		data := textfiletest.Alter(seed, text, textfiletest.LineEnds()...)
		if err := os.WriteFile(file, data, 0o644); err != nil {
			t.Fatal(err)
		}
		isLineFeed := func(r rune) bool { return r == '\n' }
		if got := command.ScriptText(file); !slices.Equal(strings.FieldsFunc(got, isLineFeed), strings.FieldsFunc(text, isLineFeed)) {
			t.Errorf("%q: got the text %q", data, got)
		}
		if c, err := command.Read(dir, []string{"./job"}); err != nil || c.App != "sh" || !slices.Equal(c.Args, []string{"./job"}) {
			t.Errorf("%q: got %+v and %v, want a shell and the script", data, c, err)
		}
	}
}
