package executor

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// torchPort is PyTorch's usual port. It is free in a job's own network.
const torchPort = "29500"

// torchVariables are those by which torch.distributed, torchrun and their like find the other workers.
// They are defaults: env is what the user has set.
func (t *attempt) torchVariables(env []string) []string {
	if t.table == nil || t.once != nil {
		return nil
	}
	rank, size := strconv.Itoa(int(t.start.Key.Rank)), strconv.Itoa(t.start.Size)
	address, port := t.table.Address(0), torchPort
	list := []string{"RANK=" + rank, "NODE_RANK=" + rank, "PET_NODE_RANK=" + rank, "WORLD_SIZE=" + size, "PET_NNODES=" + size, "LOCAL_RANK=0", "LOCAL_WORLD_SIZE=1"}
	if t.table.Network == wire.NetworkHost {
		if free := t.table.Member(0).Port; free != 0 {
			port = strconv.Itoa(int(free))
		}
		// Gloo would take the address of the host's name, which often is one of loopback.
		if name := interfaceOf(t.table.Address(int(t.start.Key.Rank))); name != "" {
			list = append(list, "GLOO_SOCKET_IFNAME="+name)
		}
	}
	address, port = cmp.Or(valueOf(env, "MASTER_ADDR"), address), cmp.Or(valueOf(env, "MASTER_PORT"), port)
	return append(list, "MASTER_ADDR="+address, "PET_MASTER_ADDR="+address, "MASTER_PORT="+port, "PET_MASTER_PORT="+port)
}

// interfaceOf returns the name of the interface that has an address; empty if none has.
func interfaceOf(address string) string {
	all, _ := net.Interfaces()
	for _, one := range all {
		addresses, _ := one.Addrs()
		for _, a := range addresses {
			if strings.HasPrefix(a.String(), address+"/") {
				return one.Name
			}
		}
	}
	return ""
}
