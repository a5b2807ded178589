package slurm

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

//go:embed names.sh
var namesText string

// flagOf holds the sbatch flag for each kind of name that has no field in [gat.Resources].
var flagOf = map[gat.NameKind]string{gat.QOSName: "--qos=", gat.ReservationName: "--reservation=", gat.LicenseName: "--licenses=",
	gat.NodeName: "--nodelist=", gat.ExcludedName: "--exclude="}

func addName(r *gat.Resources, n gat.Name) {
	switch n.Kind {
	case gat.QueueName:
		r.Queue = batch.Joined(r.Queue, ",", n.Value)
	case gat.AccountName, gat.ProjectName:
		r.Account = n.Value
	case gat.ConstraintName:
		r.Constraint = batch.Joined(r.Constraint, "&", n.Value)
	case gat.GPUName:
		batch.AddFlag(r, fmt.Sprintf("--gpus-per-node=%s:%d", n.Value, r.GPUs))
	case gat.ResourceName: // a second --gres would replace the first
		if i := slices.IndexFunc(r.Native, func(flag string) bool { return strings.HasPrefix(flag, "--gres=") }); i >= 0 {
			r.Native[i] += "," + batch.Quote(n.Value)
		} else {
			r.Native = append(r.Native, "--gres="+batch.Quote(n.Value))
		}
	case gat.OptionName:
		batch.AddFlag(r, batch.OptionArgs(n.Value)...)
	default:
		batch.AddFlag(r, flagOf[n.Kind]+n.Value)
	}
}
