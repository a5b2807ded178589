package jobscript

import "github.com/zorilla-grid/zorilla/overlay/wire"

// Implied returns a [Script] without directives for each scheduler, with the most common scheduler first.
func Implied() (list []*Script) {
	for _, scheduler := range []string{wire.Slurm, wire.PBS, wire.GridEngine, wire.LSF} {
		list = append(list, &Script{Script: wire.Script{Scheduler: scheduler}, Implied: true})
	}
	return list
}

// Title returns the name of the script's scheduler, for messages.
func (s *Script) Title() string {
	return map[string]string{wire.Slurm: "Slurm", wire.PBS: "PBS", wire.GridEngine: "Grid Engine", wire.LSF: "LSF"}[s.Scheduler]
}
