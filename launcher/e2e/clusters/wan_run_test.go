package clusters_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestWANTwoClusters runs a job on two distant clusters whose inner hosts can reach only their own head
// node. The inputs reach the workers, and the outputs are downloaded.
func TestWANTwoClusters(t *testing.T) {
	t.Parallel()
	w := testbed.WideArea(t, testbed.Place{Name: "east", Inner: 2}, testbed.Place{Name: "west", Inner: 2})
	east := w.Sites[0]
	west := w.Sites[1]
	w.SetRTT(w.Local, east, 20*time.Millisecond)
	w.SetRTT(w.Local, west, 60*time.Millisecond)
	w.SetRTT(east, west, 50*time.Millisecond)
	b := e2e.NewBenchIn(t, w.Net)

	data := make([]byte, 5<<20)
	rand.Read(data)
	input := filepath.Join(b.Dir, "data")
	if err := os.WriteFile(input, data, 0o600); err != nil {
		t.Fatal(err)
	}
	job := workload.Job{
		App:           b.Script("echo $ZORILLA_HOSTNAME\nsha256sum <data\ncat data data >result-$ZORILLA_RANK\n"),
		Workers:       4,
		Inputs:        []workload.Input{{Src: input}},
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"result-*"}},
	}
	r, _ := b.Run(job, b.Cluster(east, "")+b.Cluster(west, ""), nil)
	e2e.WantOK(t, r)
	hosts := make(map[string]bool)
	for rank := range 4 {
		lines := strings.Fields(b.Stdout(r, rank))
		if len(lines) != 3 || lines[1] != fmt.Sprintf("%x", sha256.Sum256(data)) {
			t.Errorf("worker %d printed %q", rank, lines)
			continue
		}
		hosts[lines[0]] = true
		got, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(rank), fmt.Sprintf("result-%d", rank)))
		if err != nil || !bytes.Equal(got, append(data[:len(data):len(data)], data...)) {
			t.Errorf("the result of worker %d has %d bytes, error %v; want two copies of the input", rank, len(got), err)
		}
	}
	if !slices.ContainsFunc(r.Report.Files.Links, func(l record.LinkBytes) bool { return l.From != "" }) {
		t.Errorf("no pilot received files from another pilot: %+v", r.Report.Files)
	}
	if len(hosts) != 4 {
		t.Errorf("workers ran on %v, want the four inner hosts", hosts)
	}
	b.WantClean(r.Run)
}
