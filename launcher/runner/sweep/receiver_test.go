package sweep

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// Outputs that arrive with a task report need no download, and are checked like those that do.
func TestInlineOutputs(t *testing.T) {
	own := coresweep.Output{Index: 0, Attempt: 1, Stdout: []byte("first\nlast\n")}
	foreign := coresweep.Output{Index: 1, Attempt: 1, Stdout: []byte("forged\n")}
	r := &receiver{table: &table{tasks: &tasks.Sweep{Numbers: []int{10, 20}}}}
	b := &bundle{inline: foreign.Append(own.Append(nil))}
	b.set.Tasks = r.table.numbers([]wire.TaskEnd{{Index: 0, Attempt: 1}})
	var unreachable staging.ResultRequest
	if err := r.fetch(t.Context(), b, unreachable); err != nil {
		t.Fatal(err)
	}
	if len(b.outputs) != 1 || b.outputs[0].result != "last" || string(b.outputs[0].Stdout) != "first\nlast\n" {
		t.Errorf("got the outputs %+v, want only those of the bundle's task", b.outputs)
	}
	b.inline = b.inline[:len(b.inline)-1]
	if err := r.fetch(t.Context(), b, unreachable); !errors.Is(err, coresweep.ErrOutputs) {
		t.Errorf("truncated outputs: got %v, want %v", err, coresweep.ErrOutputs)
	}
}
