package jobscript

import (
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
)

// queueOptions are those of sbatch that a queue decides about, not a worker.
const queueOptions = "dependency hold begin comment partition parsable quiet wait wrap test-only exclusive"

// SbatchOptions returns the options of sbatch.
func SbatchOptions() *getopt.Table { return slurm().options }

// Sbatch reads a script as sbatch does: its #SBATCH lines, then the options of the command line, whose
// directives have line 0. It returns the values of the options that concern the queue, by their long
// names, and does not judge them.
func Sbatch(text string, options []getopt.Option) (s *Script, queue map[string]string) {
	r, queue := &reader{dialect: slurm()}, make(map[string]string)
	for name := range strings.FieldsSeq(queueOptions) {
		r.handlers[name] = func(_ *reader, value string) { queue[name] = value }
	}
	readLines(text, Flags{}, r)
	r.line, r.rest = 0, nil
	for _, o := range options {
		r.text = o.Text
		if o.Name == "" {
			r.unknown()
		} else {
			r.handlers[o.Name](r, o.Value)
		}
	}
	return r.script(), queue
}
