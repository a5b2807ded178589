package batch

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// Naming holds a scheduler's code to check whether a queue, an account or another [gat.Name] exists at a
// site, and to request it for a job.
type Naming struct {
	// Script is shell code that defines the function gat_knows, and fails if the scheduler does not
	// respond. The function takes the kind, value and scheduler of a [gat.Name], and succeeds if the name
	// exists at the site. Queues are checked first.
	Script string
	// Add changes r to request a name that exists at the site.
	Add func(r *gat.Resources, n gat.Name)
}

// maxNames is the maximum number of queues, accounts and other [gat.Name] values in one lookup. Further
// ones count as unknown.
const maxNames = 32

// AddNames implements [gat.Namer].
func (l *login) AddNames(ctx context.Context, r gat.Resources, names []gat.Name) (gat.Resources, []gat.Name, error) {
	naming := l.d.Naming
	if naming == nil {
		return r, nil, nil
	}

	var queues, others []gat.Name
	for _, n := range names[:min(len(names), maxNames)] {
		switch {
		case strings.ContainsFunc(n.Value, func(c rune) bool { return c < ' ' }): // ignore a name with control characters
		case strings.HasPrefix(n.Value, "-") != (n.Kind == gat.OptionName): // only an option may begin with a hyphen, and it must
		case n.Kind == gat.QueueName:
			queues = append(queues, n)
		default:
			others = append(others, n)
		}
	}
	names = append(queues, others...)

	var args []string
	for i, n := range names {
		args = append(args, strconv.Itoa(i), string(n.Kind), n.Value, n.Scheduler)
	}

	const loop = `while [ $# -gt 0 ]; do
	if gat_knows "$2" "$3" "$4" >/dev/null 2>&1 </dev/null; then echo "known $1"; fi
	shift 4
done`
	out, err := l.query(ctx, "look up names", "set -f\n"+naming.Script+loop, args...)
	if err != nil {
		return r, nil, err
	}

	var known []gat.Name
	userFlags := r.Native // the user's flags stay last
	r.Native = nil
	for i, n := range names {
		if slices.Contains(lines(out), fmt.Sprint("known ", i)) {
			naming.Add(&r, n)
			known = append(known, n)
		}
	}

	r.Native = append(r.Native, userFlags...)
	return r, known, nil
}

// AddFlag adds arguments to the submit command of a job.
func AddFlag(r *gat.Resources, args ...string) { r.Native = append(r.Native, quoteAll(args)) }

// Joined appends part to list, with separator between them unless list is empty.
func Joined(list, separator, part string) string {
	if list == "" {
		return part
	}
	return list + separator + part
}

// OptionArgs splits the value of a [gat.OptionName], --NAME=VALUE or -NAME VALUE, into arguments.
func OptionArgs(option string) []string {
	if name, value, ok := strings.Cut(option, " "); ok && !strings.Contains(name, "=") {
		return []string{name, value}
	}
	return []string{option}
}
