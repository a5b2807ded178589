package main

import (
	"os"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestNotSent(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("in", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"app", "data.csv", "helper.py", "in/a b", "in/x"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		text   string
		inputs []workload.Input
		want   []string
	}{
		{"cat: data.csv: No such file or directory\ncat: data.csv: No such file or directory\n", nil, []string{"--input data.csv"}},
		{"File \"./app\", line 2\nModuleNotFoundError: No module named 'helper'\n", nil, []string{"--input helper.py"}},
		{"open ./in/x: no such file", nil, []string{"--input in/x:in/x"}},
		{"open in/x, data.csv", []workload.Input{{Src: "in"}, {Src: "data.csv"}}, nil},
		{"open in/x", []workload.Input{{Src: "."}}, nil},
		{". .. / /etc/passwd ../x nothing here", nil, nil},
	} {
		if got := notSent(workload.Job{App: "./app", Inputs: tt.inputs}, []byte(tt.text)); !slices.Equal(got, tt.want) {
			t.Errorf("notSent(%q) = %q, want %q", tt.text, got, tt.want)
		}
	}
}
