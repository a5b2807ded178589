package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestRunningAttemptsDoNotLowerEfficiency(t *testing.T) {
	for c, want := range map[record.CoreTime][2]string{
		{Allocated: 100, Running: 99}:                        {"-", "-"},
		{Allocated: 100, Running: 90, Results: 8, Failed: 2}: {"80%", "20%"},
	} {
		if _, efficiency, wasted := coreTimeCells(c); [2]string{efficiency, wasted} != want {
			t.Errorf("%+v: got %s and %s, want %v", c, efficiency, wasted, want)
		}
	}
}
