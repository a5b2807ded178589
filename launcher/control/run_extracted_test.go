package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestExtractedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list []tasks.Extraction
		var numbers []int
		for task := range 30 {
			list = append(list, tasks.Extraction{Task: task, Object: strings.Repeat(`"<`, tasks.MaxObject/2)})
			numbers = append(numbers, task)
		}

		var got []tasks.Extraction
		var totals []int
		client := serveTestRun(t, RunActions{SetExtracted: func(batch ExtractedBatch) (replaced []int, err error) {
			got = append(got, batch.List...)
			totals = append(totals, batch.Total)
			for _, e := range batch.List {
				replaced = append(replaced, e.Task)
			}
			return replaced, nil
		}}).client

		replaced, err := client.SetExtracted(t.Context(), list)
		if err != nil || !slices.Equal(replaced, numbers) {
			t.Fatalf("SetExtracted = %v, %v; want the answers to all batches", replaced, err)
		}
		if !slices.Equal(got, list) {
			t.Errorf("the launcher got %d objects, want the %d that were sent", len(got), len(list))
		}
		if last := len(totals) - 1; last == 0 || slices.Index(totals, len(list)) != last {
			t.Errorf("the totals are %v, want one in the last of several batches", totals)
		}
	})
}
