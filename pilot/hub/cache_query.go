package hub

import (
	"context"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// maxTasks is the largest number of tasks in one [Query].
const maxTasks = 64

// A Query is a hub's request to a launcher for packages or for the inputs of tasks. A Query that asks for
// neither reports that the hub has fetched everything that it can.
type Query struct {
	Job      wire.JobID
	Platform string   // the hub's platform; requests the packages that its site needs
	Tasks    []uint32 // requests the inputs of these tasks
	Trouble  string   // why the hub could not fetch all of the job's files; empty if it could
	Cached   bool     // the appointment that the report answers has asked for the job's files

	// Fallbacks lists the items of fallback layers that the hub's own host lacks. The hosts of the site
	// probably lack the same items. Without Platform, the hub requests them only so that queued pilots start sooner.
	Fallbacks []wire.PackagesWanted
}

// IsReport reports whether q requests no files, and only tells the launcher the state of the hub's cache.
func (q *Query) IsReport() bool { return len(q.Tasks)+len(q.Fallbacks) == 0 && q.Platform == "" }

// Validate checks a query that came from the network.
func (q *Query) Validate() error {
	if len(q.Tasks) > maxTasks {
		return fmt.Errorf("%w: query for %d tasks", wire.ErrInvalid, len(q.Tasks))
	}
	if len(q.Fallbacks) > wire.MaxLayers {
		return fmt.Errorf("%w: query for %d layers", wire.ErrInvalid, len(q.Fallbacks))
	}
	for i := range q.Fallbacks {
		if err := q.Fallbacks[i].Validate(); err != nil {
			return err
		}
	}
	wanted := wire.PackagesWanted{Platform: q.Platform}
	return wanted.Validate()
}

// An Answer is the launcher's reply to a [Query]. It names file sets that the hub may fetch.
type Answer struct {
	Packages []Packages
	Inputs   staging.Name // a file set with one directory, named by task index, for each task that has input files
	Error    string
}

// Packages pairs a pilot's request for packages with the file set that answers it.
type Packages struct {
	Wanted wire.PackagesWanted
	Set    staging.Name
}

// ask sends a query about the job to its launcher.
func (c *jobCache) ask(ctx context.Context, q Query) (Answer, error) {
	q.Job = c.job
	a, err := transport.Call[Answer](ctx, c.hub.agent, c.launcher(), wire.StreamManagerFiles, &q)
	if err != nil {
		return Answer{}, err
	}
	if a.Error != "" {
		return Answer{}, errors.New(a.Error)
	}
	return *a, nil
}
