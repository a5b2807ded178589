package tasks_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestErrorLine(t *testing.T) {
	for text, want := range map[string]string{
		"":                                 "",
		"warning\nerror\n":                 "error",
		"stopped\n  at the end of input\n": "  at the end of input",
		"\tat A.main(A.java:3)\n":          "\tat A.main(A.java:3)",

		"Exception: bad\r\n\tat A.f(A.java:7)\r\n\tat A.main(A.java:3)\r\n":                           "Exception: bad",
		"Exception: bad\n\tat A.main(A.java:3)\nCaused by: worse\n\tat A.f(A.java:7)\n\t... 1 more\n": "Caused by: worse",
	} {
		if got := tasks.ErrorLine([]byte(text)); got != want {
			t.Errorf("ErrorLine(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestCause(t *testing.T) {
	for _, tt := range []struct{ stdout, stderr, want string }{
		{"", "", ""},
		{"ERROR: out\n", "err\n", "err"},
		{"step 1\nlost atoms\n", " \n", "lost atoms"},
		{"step 1\nERROR: lost atoms\n\nLast command: run\n", "", "ERROR: lost atoms | Last command: run"},
		{"ERROR: old\nFatal error: new\n", "", "Fatal error: new"},
		{"ERROR: recovered\na\nb\nc\nd\n", "", "d"},
		{"error = 0.1\nerror: 0.2\ndiverged\n", "", "diverged"},
		{"Exception: bad\n\tat A.main(A.java:3)\n", "", "Exception: bad"},
		{"\x1b[31mlost\a atoms\n\x1b[0m", "", "lost atoms"},
		{"=====\nlost atoms\n=====\n", "", "lost atoms"},
		{"ERROR: lost atoms\n-----\n\x1b[0m\n", "", "ERROR: lost atoms"},
		{"\x1f\x8b\x08\x00data", "", ""},
	} {
		if got := (tasks.OutputEnds{Stdout: []byte(tt.stdout), Stderr: []byte(tt.stderr)}).Cause(); got != tt.want {
			t.Errorf("stdout %q, stderr %q: got %q, want %q", tt.stdout, tt.stderr, got, tt.want)
		}
	}
}
