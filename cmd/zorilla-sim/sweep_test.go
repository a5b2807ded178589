package main

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestSweepJSON(t *testing.T) {
	var out, errs bytes.Buffer
	if err := app(&out, &errs).Run([]string{"zorilla-sim", "sweep", "--tasks", "500", "--slots", "40", "--faults", "--json"}); err != nil {
		t.Fatalf("%v\n%s", err, &errs)
	}
	var line struct {
		Done, Runs int
		Busy       float64
		Each       float64 `json:"messages_per_task"`
	}
	if err := json.Unmarshal(out.Bytes(), &line); err != nil || line.Done != 500 || line.Runs < 500 || line.Busy <= 0 || line.Each <= 0 {
		t.Errorf("%v: %s", err, &out)
	}
	for _, args := range [][]string{{"--tasks", "0"}, {"--slots", "0"}, {"--took", "1us"}, {"--sites", "100"}, {"x"}} {
		if err := app(&out, &errs).Run(append([]string{"zorilla-sim", "sweep"}, args...)); err == nil {
			t.Errorf("sweep %v succeeded, want an error", args)
		}
	}
}
