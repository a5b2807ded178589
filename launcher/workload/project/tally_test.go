package project

import (
	"os"
	"testing"
)

// A walk that stops early has not excluded the private files that follow, so it must end with an error.
func TestWalkStopsOnlyAboveTheLimit(t *testing.T) {
	info, err := os.Stat(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	sum := newTally()
	for i := 0; i < 3*maxSeen && err == nil; i++ {
		err = sum.file("a", info, i <= maxSeen)
	}
	if err == nil || sum.check(".", amount{files: maxFiles}) == nil {
		t.Errorf("the walk ends with %v after %d files, and the check finds no fault", err, sum.files)
	}
}
