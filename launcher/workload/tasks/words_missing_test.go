package tasks_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Every line of a list must have the last word that the command uses.
func TestLineLacksWord(t *testing.T) {
	const full = "a b c d e"
	for needed := 2; needed <= 5; needed++ {
		for words := 1; words <= 5; words++ {
			line := strings.Repeat("x ", words-1) + "x"
			sweep := &tasks.Sweep{Params: []tasks.Param{{Values: []string{full, line}, Listed: true}}}
			err := sweep.Command([]string{"sim", fmt.Sprintf("{%d}", needed), "{1}"}).CheckWords()
			if (err != nil) != (words < needed) {
				t.Errorf("{%d} for the line %q: got %v", needed, line, err)
			}
		}
	}
}
