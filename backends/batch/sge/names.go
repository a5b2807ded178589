package sge

import (
	_ "embed"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

//go:embed names.sh
var namesText string

func addName(r *gat.Resources, n gat.Name) {
	switch {
	case n.Kind == gat.QueueName:
		r.Queue = batch.Joined(r.Queue, ",", n.Value)
	case n.Kind == gat.AccountName && n.Scheduler == "sge":
		batch.AddFlag(r, "-A", n.Value)
	case n.Kind == gat.AccountName, n.Kind == gat.ProjectName:
		r.Account = n.Value
	case n.Kind == gat.ReservationName:
		batch.AddFlag(r, "-ar", n.Value)
	case n.Kind == gat.NodeName:
		batch.AddFlag(r, "-l", "hostname="+n.Value)
	case n.Kind == gat.ResourceName:
		batch.AddFlag(r, "-l", n.Value)
	}
}
