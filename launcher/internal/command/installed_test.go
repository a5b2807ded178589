package command_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

func TestNamesOnPath(t *testing.T) {
	for line, want := range map[string]string{
		"bwa mem a | samtools sort; bwa index":  "bwa samtools",
		"cat a | sort; ./sim dot; $X jq":        "",
		"timeout 5 make install":                "make",
		"env A=1 nice -n 5 xz dot":              "xz",
		"taskset -c 0-3 xz dot":                 "taskset 0-3 xz",
		"if true; then echo $(jq . a.json); fi": "jq",
	} {
		c, err := command.Read(t.TempDir(), []string{line})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Calls()[1:].NamesOnPath(), " "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// A variable of a makefile may be empty.
func TestNamesInMakefile(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Makefile"), []byte("SUFFIX =\nSIM = vvp$(SUFFIX)\nall:\n\t$(SIM) a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(command.Literal(dir, []string{"make"}, true).Calls().NamesOnPath(), " "); got != "make vvp" {
		t.Errorf("got %q", got)
	}
}

func TestIsBoundToHost(t *testing.T) {
	for want, names := range map[bool]string{
		true: `python3.11 perl Rscript gawk java uv x86_64-linux-gnu-gcc-12 ssh ssh-add kinit sudo sbatch squeue qsub bsub condor_q
			mpirun mpiexec.hydra orted nvidia-smi nvcc rocm-smi docker apt-get
			rakudo qjs gforth chezscheme scheme bsd-csh yash ksh93 pypy3-c munge opal_wrapper mpicc.openmpi radeontop vulkaninfo`,
		false: "make samtools bwa jq xz bc sqlite3 time split shuf mpileup ssw-align qhull",
	} {
		for name := range strings.FieldsSeq(names) {
			if command.IsBoundToHost(name) != want {
				t.Errorf("IsBoundToHost(%q) is not %v", name, want)
			}
		}
	}
}
