package snapshot

import (
	"errors"
	"os"
	"testing"
)

// The program can replace a directory by a link just before a scan lists it. The scan must not get the names behind the
// link, because its errors go to the launcher.
func TestScanListsNothingThroughLinks(t *testing.T) {
	dir := t.TempDir()
	outside := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/sub", 0o700), os.WriteFile(outside+"/diary", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	replaced := false
	s := &scanner{Config: Config{Dir: dir}}
	s.matches = func(string) bool { return true }
	s.events.relevant = func(name string, _ bool) bool {
		if name != "sub" {
			t.Errorf("the scan has found %s", name)
		}
		replaced = errors.Join(os.Remove(dir+"/sub"), os.Symlink(outside, dir+"/sub")) == nil
		return true
	}
	if _, err := s.scan(t.Context(), nil); err != nil || !replaced {
		t.Errorf("got the error %v and replaced = %v, want none and true", err, replaced)
	}
}
