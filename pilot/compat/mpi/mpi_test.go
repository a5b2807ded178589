package mpi

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// Two sites have hosts with the same name, and the ranks on one host are not consecutive.
func TestMeet(t *testing.T) {
	var members []roster.Member
	for _, at := range []string{"a1", "a2", "a1", "b1"} {
		members = append(members, roster.Member{Pilot: roster.Pilot{Site: at[:1], Host: at[1:]}})
	}
	table := roster.NewTable(wire.NetworkJob, members)
	root := t.TempDir()
	offer := func(rank int) Offer {
		return Offer{Dir: root + strconv.Itoa(rank), GPUs: []gpu.Name{gpu.Name(strconv.Itoa(rank))}}
	}
	var places [4]string
	text := func(p Place) string { return fmt.Sprint(p.Path[len(root):], ">", p.Dir[len(root):], p.GPUs, p.Workers) }
	plan, own, err := Meet(t.Context(), table, offer(0), func(_ context.Context, rank int) (net.Conn, error) {
		c, other := net.Pipe()
		go Attend(other, offer(rank), func(p Place) error { places[rank] = text(p); return nil })
		return c, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if places[0] = text(own); places != [4]string{"0>0[0 2] 2", "0>1[1] 1", "0>0[2] 1", "0>3[3] 1"} {
		t.Errorf("places: %q", places)
	}
	path := filepath.Join(root, "hosts")
	plan.WriteHosts(path, []int{1, 1, 0, 1})
	if got, err := os.ReadFile(path + ".hydra"); string(got) != "worker-0:2\nworker-3:1\n" {
		t.Errorf("host file = %q, %v", got, err)
	}
}

func TestInstallation(t *testing.T) {
	for output, want := range map[string]string{
		"mpiexec (OpenRTE) 4.1.4\n":                                     "Open MPI 4.1.4",
		"HYDRA build details:\n    Version:    4.0.2\n":                 "MPICH 4.0.2",
		"Intel(R) MPI Library for Linux* OS, Version 2021.9 Build 2023": "Intel MPI 2021.9",
	} {
		if got := VersionIn(output); got != want {
			t.Errorf("VersionIn(%q) = %q", output, got)
		}
	}
	const line = `PREFIX=%[1]s ; PATH=%[1]s/bin:$PATH; "%[1]s/bin/orted" /usr/local/bin /x/usr/bin`
	if got := replacePrefix(fmt.Sprintf(line, "/usr"), "/usr", "/opt"); got != fmt.Sprintf(line, "/opt") {
		t.Error(got)
	}
}

func TestFind(t *testing.T) {
	p := Plan{Workers: []Worker{{Rank: 0, Name: "10.0.0.1", Host: "worker-1"}, {Rank: 1, Name: "10.0.0.2", Host: "node7.lab"}}}
	for name, want := range map[string]int{"worker-0": 0, "worker-1": 1, "10.0.0.2": 1, "node7": 1, "node": -1} {
		if got := p.find(name); got != want {
			t.Errorf("find(%q) = %d, want %d", name, got, want)
		}
	}
}
