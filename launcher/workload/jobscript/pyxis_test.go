package jobscript_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

func TestContainerImage(t *testing.T) {
	for value, want := range map[string]string{ // "" means that the directive is refused
		`ubuntu`:                            "docker://ubuntu",
		`python:3.12`:                       "docker://python:3.12",
		`nvcr.io\#nvidia/pytorch:24.01-py3`: "docker://nvcr.io/nvidia/pytorch:24.01-py3",
		`'docker://$oauthtoken@nvcr.io#a'`:  "docker://nvcr.io/a",
		`"me@localhost:5000#a@sha256:12"`:   "docker://localhost:5000/a@sha256:12",
		`a@sha256:12`:                       "docker://a@sha256:12",
		`./a`:                               "./a",
		`images/a+b.sqsh`:                   "images/a+b.sqsh",
		`nvcr.io#nvidia/pytorch`:            "",
		`$HOME/a.sqsh`:                      "",
	} {
		s := read(t, "#SBATCH --container-image="+value, jobscript.Flags{})
		if err := s.Err("job"); s.Image != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v; want %q", value, s.Image, err, want)
		}
	}
	s := read(t, "#SBATCH --container-image=$A", jobscript.Flags{Set: []string{jobscript.FlagImage}})
	if err := s.Err("job"); s.Image != "" || err != nil {
		t.Errorf("with --image: got %q, %v", s.Image, err)
	}
}

func TestContainerOptions(t *testing.T) {
	s := read(t, "#SBATCH --container-mounts=/a,/b:/c:rprivate+ro,/d:/e:rbind --container-workdir /w --no-container-mount-home", jobscript.Flags{})
	if want := []string{"/a", "/b:/c:ro", "/d:/e"}; !slices.Equal(s.Binds, want) || s.Names != nil {
		t.Errorf("binds %q, names %v; want %q and no name for the scheduler", s.Binds, s.Names, want)
	}
	if got := s.Warnings("job"); len(got) != 1 || !strings.Contains(got[0], "--container-workdir") {
		t.Errorf("warnings %q, want one about --container-workdir", got)
	}
	if got := read(t, "#SBATCH --container-mounts=/a:/b:ro+noexec", jobscript.Flags{}).Warnings("job"); len(got) != 1 || !strings.Contains(got[0], "noexec") {
		t.Errorf("warnings %q, want one about noexec", got)
	}
	for _, mount := range []string{"$PWD:/work", "./data:/data", "/data/$USER"} {
		if read(t, "#SBATCH --container-mounts="+mount, jobscript.Flags{}).Err("job") == nil {
			t.Errorf("the mount %s is accepted", mount)
		}
	}
}
