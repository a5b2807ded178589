package hub

import (
	"context"
	"errors"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// Limits of a [wire.StreamStock], which carries one Question and its Answer.
const (
	frameTimeout  = 10 * time.Second
	answerTimeout = 10 * time.Minute // the launcher may have to download packages, or read large files
	maxQuestion   = 8 << 10          // bytes
	maxTasks      = 64               // in one question
)

// A Query asks a launcher for packages or for files of tasks. With neither it tells that the hub
// has all that it can get.
type Query struct {
	Job      wire.JobID
	Platform string   // the hub's: it asks for the packages that its site needs
	Tasks    []uint32 // it asks for their own files
	Trouble  string   // why the hub does not have everything
}

// An Answer names file sets that the hub may fetch.
type Answer struct {
	Packages []Packages
	Inputs   staging.Name // with a directory INDEX for each task that has files
	Error    string
}

// Packages are what pilots get that ask in one way.
type Packages struct {
	Wanted wire.PackagesWanted
	Set    staging.Name
}

// ServeQuery answers a hub's question, on a launcher.
func ServeQuery(st *transport.Stream, answer func(*Query) (Answer, error)) {
	var q Query
	st.SetReadDeadline(time.Now().Add(frameTimeout))
	err := wire.ReadValue(st, maxQuestion, &q)
	if err != nil || st.Peer().Role != wire.RoleHub || len(q.Tasks) > maxTasks || (&wire.PackagesWanted{Platform: q.Platform}).Validate() != nil {
		st.Reset()
		return
	}
	a, err := answer(&q)
	if err != nil {
		a = Answer{Error: wire.Reason(err.Error())}
	}
	st.SetWriteDeadline(time.Now().Add(frameTimeout))
	wire.WriteValue(st, &a) //nolint:errcheck // the hub asks again
}

func (s *stock) ask(ctx context.Context, q Query) (a Answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	st, err := s.hub.agent.OpenStream(ctx, s.launcher(), wire.StreamStock)
	if err != nil {
		return a, err
	}
	defer st.Close()
	defer context.AfterFunc(ctx, func() { st.Close() })()
	q.Job = s.job
	if err := wire.WriteValue(st, &q); err != nil {
		return a, err
	}
	if err := wire.ReadValue(st, 0, &a); err != nil || a.Error == "" {
		return a, err
	}
	return a, errors.New(a.Error)
}
