package inputs

import "testing"

func TestReadsHistory(t *testing.T) {
	for line, want := range map[string]bool{
		"git log | wc -l":                     true,
		"git log --oneline | tail -1":         true,
		`run(["git", "rev-list", "--count"])`: true,
		"git log -1 --format=%h":              false,
		"git log -n 5":                        false,
		"git rev-parse HEAD":                  false,
	} {
		got := readsHistory(line)
		if got != want {
			t.Errorf("readsHistory(%q) = %t, want %t", line, got, want)
		}
	}
}
