package project

import "testing"

// A per-task file goes to every task if the command also names its directory.
func TestScannerSharesPerTaskFiles(t *testing.T) {
	loc := newTree(t, "named/a", "own/b", "own/b.fai", ".gitignore=own")
	files := emptySelection(loc)
	files.sendTyped(loc.localPath("named"))
	for _, at := range []string{"named/a", "own/b"} {
		files.perTask[at] = loc.localPath(at)
	}

	found, err := newScanner(loc, files, files.local, Options{}).scan()
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[string]bool{"named/a": true, "own/b": false} {
		shared := found.Shared(at)
		sent := found.sent(loc.localPath(at))
		if shared != want || sent != want {
			t.Errorf("%s: shared %v and sent %v, want %v", at, shared, sent, want)
		}
	}
	if got := found.Companions("own/b"); len(got) != 1 || got[0] != "b.fai" {
		t.Errorf("got the companions %q, want b.fai", got)
	}
}
