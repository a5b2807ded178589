package daemon

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
)

// The routes of a background session's control API. The documentation of package control lists all routes.
const (
	infoRoute   control.Route[control.None, runner.Info]   = "GET /v1/session"
	submitRoute control.StreamRoute[submission, result]    = "POST /v1/session/jobs"
	filesRoute  control.Route[sitefiles.Query, filesReply] = "POST /v1/session/files"
	downRoute   control.Route[control.StopRequest, result] = "POST /v1/session/down"
)

// timeout bounds three waits: for a client to send its request, for the session to report its state, and
// for a client to read an event after the session has begun to stop.
const timeout = 10 * time.Second

// A submission is the request to run a job.
type submission struct {
	Version string `json:"version"` // zorilla version of the client; if empty, a session of any version may run the job
	// Job is a [workload.Job] in the encoding of package gob. The command has resolved it from a
	// [workload.Spec], because that needs the command's own environment. The job's project and packages
	// have private state, which they pass on only through GobEncode.
	Job []byte `json:"job"`
	// Pipe is the path of the socket of [offerPipe], or empty.
	Pipe string `json:"pipe,omitempty"`
}

// A filesReply is the result of a query about the files of a site.
type filesReply struct {
	sitefiles.Reply
	Failures   hint.Failures `json:"failures,omitempty"`    // the parts of the error
	SiteFailed bool          `json:"site_failed,omitempty"` // the error is a [*sitefiles.SiteError]
}

func encode(value any) ([]byte, error) {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(value); err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	return b.Bytes(), nil
}

func decode[T any](data []byte) (value T, err error) {
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&value); err != nil {
		return value, control.BadRequest(fmt.Errorf("the session cannot decode the request, probably because another version of zorilla started the session: %w", err))
	}
	return value, nil
}

// A result is a [runner.Result] with a JSON form.
type result struct {
	Result   runner.Result `json:"result"`             // its Err field is nil
	Failures hint.Failures `json:"failures,omitempty"` // the parts of the result's error
}

func encodeResult(r runner.Result) result {
	failures := hint.Of(r.Err)
	r.Err = nil
	return result{Result: r, Failures: failures}
}

func (r result) decode() runner.Result {
	r.Result.Err = r.Failures.Err()
	return r.Result
}

func usageResult(err error) runner.Result {
	return runner.Result{Outcome: record.OutcomeUsage, Exit: record.ExitUsage, Err: err}
}

func sitesResult(err error) runner.Result {
	return runner.Result{Outcome: record.OutcomeSites, Exit: record.ExitSites, Err: err}
}
