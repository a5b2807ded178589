package mpi

import (
	"context"
	"net"
	"testing"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

func TestInvalidWorkerMessagesAreRejected(t *testing.T) {
	pilot := roster.Pilot{Site: "a", Host: "1"}
	table := roster.NewTable(wire.NetworkJob, []roster.Member{{Pilot: pilot}, {Pilot: pilot}})
	hostile.Refuses(t, func(m wire.Message) error {
		_, _, err := Meet(t.Context(), table, Offer{}, func(context.Context, int) (net.Conn, error) { return hostile.NewConn(m), nil })
		return err
	})
	hostile.Refuses(t, func(m wire.Message) error {
		return Attend(hostile.NewConn(m), Offer{}, func(Place) error { return nil })
	})
}

// The pilot reads no file back from a job. It does read the output of the job's mpirun, and sends it to worker 0.
func FuzzVersionIn(f *testing.F) {
	f.Add("mpirun (Open MPI) 4.1.4\n")
	f.Add("HYDRA build details:\n    Version: 4.0.2\n")
	f.Fuzz(func(t *testing.T, output string) {
		if version := VersionIn(output); version == "" || len(version) > wire.MaxName || !utf8.ValidString(version) {
			t.Errorf("the version %q cannot be sent", version)
		}
	})
}
