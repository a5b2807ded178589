package native

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An InstalledVerdict is the result of [Host.CheckInstalled].
type InstalledVerdict struct {
	Lacks        []string         // the items that the launcher must send, sorted
	UsesPackages bool             // see [Verdict]
	Sent         []wire.Installed // the programs among Lacks
	Unfit        []UnfitProgram   // the programs that the host lacks, and whose copies it cannot run
}

// An UnfitProgram is a program that a host cannot run.
type UnfitProgram struct {
	wire.Installed
	Err error
}

// CheckInstalled decides which of the programs in needs.Installed the launcher must send, and with which libraries. Has
// reports whether the host has a program itself.
func (h *Host) CheckInstalled(needs *wire.Needs, has func(name string) bool) (v InstalledVerdict) {
	for _, program := range needs.Installed {
		if has(program.Name) {
			continue
		}

		c := h.newCheck(needs, &program.Binary)
		if err := c.run(""); err != nil {
			v.Unfit = append(v.Unfit, UnfitProgram{program, err})
			continue
		}
		v.Sent = append(v.Sent, program)
		v.Lacks = append(v.Lacks, wire.InstalledDir+"/"+program.Name)
		v.Lacks = append(v.Lacks, c.Lacks...)
		v.UsesPackages = v.UsesPackages || c.UsesPackages
	}

	slices.Sort(v.Lacks)
	v.Lacks = slices.Compact(v.Lacks)
	return v
}
