package jobscript

import (
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
)

// queueOptions are the options of sbatch that concern the queue rather than a worker.
const queueOptions = "dependency hold begin comment partition parsable quiet wait wrap test-only exclusive"

// SbatchOptions returns the options of sbatch.
func SbatchOptions() *getopt.Table { return slurm().options }

// Sbatch parses a script as sbatch does: first its #SBATCH lines, then the command-line options, whose
// directives get line number 0. It also returns the values of the options that concern the queue, keyed by
// their long names and not validated.
func Sbatch(text string, options []getopt.Option) (s *Script, queue map[string]string) {
	r := &reader{dialect: slurm()}
	queue = make(map[string]string)
	for name := range strings.FieldsSeq(queueOptions) {
		r.handlers[name] = func(_ *reader, value string) { queue[name] = value }
	}

	readLines(text, Flags{}, r)
	r.line = 0
	r.rest = nil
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
