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
