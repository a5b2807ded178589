package pbs

import (
	"cmp"
	_ "embed"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

//go:embed names.sh
var namesText string

func addName(r *gat.Resources, n gat.Name) {
	switch n.Kind {
	case gat.QueueName:
		queue, _, _ := strings.Cut(n.Value, "@")
		r.Queue = cmp.Or(r.Queue, queue)
	case gat.AccountName:
		r.Account = n.Value
	case gat.ProjectName:
		batch.AddFlag(r, "-P", n.Value)
	case gat.NodeName:
		r.Constraint = batch.Joined(r.Constraint, ":", "host="+n.Value)
	case gat.ConstraintName:
		r.Constraint = batch.Joined(r.Constraint, ":", n.Value)
	case gat.ResourceName:
		batch.AddFlag(r, "-l", n.Value)
	case gat.OptionName:
		batch.AddFlag(r, batch.OptionArgs(n.Value)...)
	}
}
