package commands

import (
	"os"
	"strings"
	"testing"
)

func TestNamesImage(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"image.sh": "#!/bin/sh\n#SBATCH --container-image=debian\n",
		"plain.sh": "#!/bin/sh\n#SBATCH --time=1\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for line, want := range map[string]bool{
		"sbatch --wait --output log image.sh":      true,
		"sbatch --container-image debian plain.sh": true,
		"sbatch --container-image=debian":          true,
		"srun -l --container-image debian ls":      true,
		"sbatch plain.sh --container-image=debian": false,
		"srun ls --container-image=debian":         false,
		"sbatch missing.sh":                        false,
		"sbatch --container-image":                 false,
		"sbatch":                                   false,
		"sh image.sh":                              false,
	} {
		if got := NamesImage(strings.Fields(line)); got != want {
			t.Errorf("NamesImage(%q) = %v, want %v", line, got, want)
		}
	}
}
