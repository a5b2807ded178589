package workload_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestParseRemoteInput(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	for typed, want := range map[string]workload.Input{
		"das:/data/x/":                              {Site: "das", Src: "/data/x/", Dst: "x"},
		"das:/data/x:in/":                           {Site: "das", Src: "/data/x", Dst: "in/x"},
		"das:/data/x:y:ro":                          {Site: "das", Src: "/data/x", Dst: "y", ReadOnly: true},
		"https://h:8443/a.tar?v=1#sha256=" + sum:    {Src: "https://h:8443/a.tar?v=1", SHA256: sum, Dst: "a.tar"},
		"https://h/a.tar#sha256=" + sum + ":b/c:ro": {Src: "https://h/a.tar", SHA256: sum, Dst: "b/c", ReadOnly: true},
	} {
		if got, err := workload.ParseInput("", typed); err != nil || got != want {
			t.Errorf("ParseInput(%q) = %+v, %v; want %+v", typed, got, err, want)
		}
	}
	for typed, want := range map[string]string{
		"https://h/a":                     "#sha256=",
		"https://h/a#sha256=abc":          "#sha256=",
		"https://me:pw@h/a#sha256=" + sum: ".netrc",
		"https://h#sha256=" + sum:         "SRC:NAME",
		"s3://bucket/a":                   "https://",
		"das:/":                           "SRC:NAME",
		"das:/data:../x":                  "SRC:NAME",
	} {
		if _, err := workload.ParseInput("", typed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseInput(%q) = %v, want an error that contains %q", typed, err, want)
		}
	}
}

// A program can give a relative path at a site without ParseInput.
func TestRelativeInputAtSite(t *testing.T) {
	spec := workload.Spec{Dir: t.TempDir(), Command: []string{"true"}, Inputs: []workload.Input{{Site: "das", Src: "~/data", Dst: "data"}}}
	if _, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{}); err == nil || !strings.Contains(err.Error(), "das:/PATH") {
		t.Errorf("Resolve(%v) = %v, want an error that gives the form das:/PATH", spec.Inputs, err)
	}
}
