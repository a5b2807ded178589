package python

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"net"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

// A pilot that sends false frame lengths cannot forge frames: Python receives only complete frames, under
// that worker's number. A second channel for the same attempt is refused.
func TestHostileFrames(t *testing.T) {
	frame := func(length uint64, data string) string {
		return string(binary.LittleEndian.AppendUint64(nil, length)) + data
	}
	from := func(worker uint32, data string) string {
		return string(binary.LittleEndian.AppendUint32(nil, worker)) + frame(uint64(len(data)), data)
	}
	forged := from(0, `["ended",0,""]`)
	for _, length := range []uint64{uint64(len(forged)) + 1, maxFrame + 1, 1 << 62, 1 << 63} {
		var got bytes.Buffer
		p := &Pool{out: bufio.NewWriter(&got), workers: make(map[int]*worker)}
		j := &job{pool: p, attempts: make(map[[2]int]*attempt)}
		j.ended(record.WorkerChanged{})
		for range 2 {
			ours, theirs := net.Pipe()
			p.wg.Go(func() {
				defer theirs.Close()
				wire.WriteValue(theirs, &access.ChannelWorker{Site: "s", Host: `"]`})
				theirs.Write([]byte(frame(4, "good") + frame(length, forged)))
			})
			j.serve(t.Context(), ours)
		}
		p.wg.Wait()
		if diff := cmp.Diff(from(0, `["opened",1,0,"s","\"] (site s)"]`)+from(1, "good")+from(0, `["closed",1,""]`), got.String()); diff != "" {
			t.Errorf("length %d (-want +got):\n%s", length, diff)
		}
	}
}
