package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

func TestDownListsLeftovers(t *testing.T) {
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()

	screen := terminal.NewScreen(out, out, false)
	left := record.Leftover{Site: "lab", Name: "dir /tmp/x", Reason: "connection refused"}
	err = listLeftovers(screen, "s", []record.Leftover{left})
	if !errors.Is(err, exitStatus(exitLeftovers)) {
		t.Errorf("got %v, want the status %d", err, exitLeftovers)
	}
	if got, err := os.ReadFile(out.Name()); err != nil || !strings.Contains(string(got), leftoverText(left, "")) {
		t.Errorf("got the output %q and the error %v, want a line for %+v", got, err, left)
	}
}

func TestDownRoundsCostUp(t *testing.T) {
	for cost, want := range map[float64]string{0.0004: "$0.001", 1.231: "$1.24", 2.5: "$2.50"} {
		if got := costText(&receipt.Usage{Cost: cost}); !strings.HasSuffix(got, want) {
			t.Errorf("%v: got %q, want %s", cost, got, want)
		}
	}
}
