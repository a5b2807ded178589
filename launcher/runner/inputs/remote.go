package inputs

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// CheckRemote validates the inputs that are stored at sites.
func CheckRemote(job *workload.Job, list []*sites.Site) error {
	n := len(job.SiteValues.Sites)
	for _, in := range job.Inputs {
		if in.Site == "" {
			continue
		}

		if err := provision.CheckStorage(list, in.Site); err != nil {
			flag := "input"
			if in.IsImage() {
				flag = "image"
			}
			return fmt.Errorf("%s %s:%s: %w", flag, in.Site, in.Src, err)
		}
		n++
	}

	if n > wire.MaxSiteInputs {
		return hint.Errorf(fmt.Errorf("more than %d inputs are stored at sites", wire.MaxSiteInputs), "pass their parent directories to --input")
	}
	return nil
}

// Remote gets the inputs of a job that are not on this machine, with the help of the session's hubs. It also reports the
// progress of the transfer of all inputs, of which these are a part.
type Remote struct {
	Exports session.Exports // the inputs that hubs serve

	hubs func() session.Hubs
	emit func(record.EventData)

	sent    session.Watch
	sending session.Sending
}

// NewRemote returns the remote inputs of a job.
func NewRemote(hubs func() session.Hubs, emit func(record.EventData)) *Remote {
	return &Remote{hubs: hubs, emit: emit}
}

// Download downloads the inputs that are URLs. It returns a copy of list that has their local files instead.
func (r *Remote) Download(ctx context.Context, list []workload.Input) ([]workload.Input, error) {
	list = slices.Clone(list)
	for i, in := range list {
		if in.SHA256 == "" {
			continue
		}

		begin := func(site string) { r.emit(record.Noted{Site: site, Text: "downloading " + path.Base(in.Dst)}) }
		file, err := r.hubs().Download(ctx, in.Src, in.SHA256, begin)
		if err != nil {
			return nil, &UsageError{record.PublicError(fmt.Errorf("input %s: %w", in.Src, err))}
		}
		list[i].Src = file
		list[i].SHA256 = ""
	}
	return list, nil
}

// Export asks hubs to serve the job's files at their sites to the hosts that do not see them.
func (r *Remote) Export(ctx context.Context, job *workload.Job) error {
	var wanted []session.Export
	for _, in := range job.Inputs {
		if in.Site != "" {
			wanted = append(wanted, session.Export{Site: in.Site, Src: path.Clean(in.Src), Dst: path.Clean(in.Dst), Whole: in.IsImage()})
		}
	}
	for _, site := range job.SiteValues.Sites {
		wanted = append(wanted, session.Export{Site: site, Secret: job.SiteValues.Secret})
	}

	for _, want := range wanted {
		err := r.Exports.Add(ctx, r.hubs(), want)
		if _, ok := errors.AsType[*session.Refusal](err); ok {
			return &UsageError{err}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReportTransfer emits the progress of all inputs if an event is due, given the progress of the local ones. Calls must
// not overlap.
func (r *Remote) ReportTransfer(local swarm.Progress, last bool) {
	now := time.Now()
	state := r.Exports.With(local)
	if e, due := r.sent.Sample(now, state, last); due {
		r.emit(e)
	}
	if update, due := r.sending.Sample(now, state, last); due {
		r.emit(record.Progressed(update))
	}
}
