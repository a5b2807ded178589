package control

import (
	"context"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// An ExtractedBatch is the part of the results of "zorilla extract" that fits in one request.
type ExtractedBatch struct {
	List []tasks.Extraction `json:"list"`

	// Total is the number of tasks in all batches. It is set only in the last one, after which tasks.csv is written.
	Total int `json:"total,omitempty"`
}

// SetExtracted stores the extracted objects of tasks in the table of a running sweep, and returns the numbers of the
// tasks that have run again since. After an error, the call may be repeated.
func (c *RunClient) SetExtracted(ctx context.Context, list []tasks.Extraction) (replaced []int, err error) {
	const room = maxRunRequest - 1<<10 // the rest is for the other fields

	for rest := list; len(rest) > 0; {
		count := 0
		for size := 0; count < len(rest); count++ {
			text, err := format.MarshalJSON(rest[count])
			if err != nil {
				return nil, err
			}
			size += len(text) + len(",")
			if size > room && count > 0 {
				break
			}
		}

		batch := ExtractedBatch{List: rest[:count]}
		rest = rest[count:]
		if len(rest) == 0 {
			batch.Total = len(list)
		}
		numbers, err := extractedRoute.Call(ctx, c.client, batch)
		if err != nil {
			return nil, c.explain(ctx, err)
		}
		replaced = append(replaced, numbers...)
	}
	return replaced, nil
}

func (h *runHandlers) extracted(_ context.Context, batch ExtractedBatch) ([]int, error) {
	if h.actions.SetExtracted == nil {
		return nil, &Error{Code: CodeBadRequest, Message: "the run is not a sweep"}
	}
	return h.actions.SetExtracted(batch)
}
