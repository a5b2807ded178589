package provision

import (
	"path"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/executor"
)

func TestScratchOfMacLeavesRoomForSockets(t *testing.T) {
	first := scratchPlaces("darwin", "/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T/")[0]
	if temp := path.Join(first, "zorilla-501/s-abcdefgh/tabcd/127"); len(temp) > executor.MaxTemporary {
		t.Errorf("a worker's temporary directory is %s, which is longer than %d bytes", temp, executor.MaxTemporary)
	}
	if got := scratchPlaces("darwin", "/Volumes/big")[0]; got != "/Volumes/big" {
		t.Errorf("the first place is %s, want the user's own TMPDIR", got)
	}
}
