package record_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestProgramRemainsForLeftovers(t *testing.T) {
	for _, hasLeftover := range []bool{true, false} {
		state := openState(t)
		header := record.Header{Run: "ab23cd45", Version: "v1.0.0", Build: "99"}
		run := createRun(t, state, header)
		if hasLeftover {
			if _, err := run.Ledger.Declare(record.Resource{Site: "lab", Kind: record.KindHub}); err != nil {
				t.Fatal(err)
			}
		}
		run.Close()

		info, err := state.Run(run.Name)
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Dir(info.KeptProgramPath())
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "run-"+run.Name), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		state.PrunePrograms()
		if _, err := os.Stat(dir); (err == nil) != hasLeftover {
			t.Errorf("with a leftover = %v, the copy has the error %v", hasLeftover, err)
		}
	}
}
