package daemon

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The routes of a background session's control API. The documentation of package control lists all routes.
const (
	infoRoute   control.Route[control.None, runner.Info]   = "GET /v1/session"
	submitRoute control.StreamRoute[submission, result]    = "POST /v1/session/jobs"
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
}

func encodeJob(job workload.Job) ([]byte, error) {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(job); err != nil {
		return nil, fmt.Errorf("encode the job: %w", err)
	}
	return b.Bytes(), nil
}

func decodeJob(data []byte) (workload.Job, error) {
	var job workload.Job
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&job); err != nil {
		text := fmt.Sprintf("the session cannot decode the job, probably because another version of zorilla started the session: %v", err)
		return job, &control.Error{Code: control.CodeBadRequest, Message: text}
	}
	return job, nil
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

// startResult is the last line that [Serve] sends to [Start].
type startResult struct {
	Info *runner.Info `json:"info,omitempty"` // set if the session is up
	End  result       `json:"end"`            // the session's result, if Info is nil
}
