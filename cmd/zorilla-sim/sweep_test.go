package main

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestGuestsJSON(t *testing.T) {
	var out, errs bytes.Buffer
	if err := app(&out, &errs).Run(t.Context(), []string{"zorilla-sim", "guests", "--guests", "5", "--tasks", "4", "--json"}); err != nil {
		t.Fatalf("%v\n%s", err, &errs)
	}
	var line struct {
		Done       int
		Efficiency float64
	}
	if err := json.Unmarshal(out.Bytes(), &line); err != nil || line.Done != 4 || line.Efficiency <= 0 {
		t.Errorf("%v: %s", err, &out)
	}
	for _, args := range [][]string{{"--guests", "0"}, {"--tasks", "0"}, {"--stay", "1s"}, {"x"}} {
		if err := app(&out, &errs).Run(t.Context(), append([]string{"zorilla-sim", "guests"}, args...)); err == nil {
			t.Errorf("guests %v succeeded, want an error", args)
		}
	}
}

func TestSweepJSON(t *testing.T) {
	var out, errs bytes.Buffer
	if err := app(&out, &errs).Run(t.Context(), []string{"zorilla-sim", "sweep", "--tasks", "500", "--slots", "40", "--faults", "--json"}); err != nil {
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
		if err := app(&out, &errs).Run(t.Context(), append([]string{"zorilla-sim", "sweep"}, args...)); err == nil {
			t.Errorf("sweep %v succeeded, want an error", args)
		}
	}
}
