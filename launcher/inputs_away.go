package launcher

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/packages"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/spread"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Away reports whether the input is not on this machine.
func (in Input) Away() bool { return in.Site != "" || in.SHA256 != "" }

// checkAway finds what is wrong with the inputs that lie at sites.
func (j *jobRun) checkAway() error {
	n := 0
	for _, in := range j.job.Inputs {
		if in.Site == "" {
			continue
		}
		if err := spread.CheckSource(j.session.Sites, in.Site); err != nil {
			return fmt.Errorf("input %s:%s: %w", in.Site, in.Src, err)
		}
		if n++; n > wire.MaxSiteInputs {
			return fmt.Errorf("more than %d inputs lie at sites; name the directories that they are in", wire.MaxSiteInputs)
		}
	}
	return nil
}

// prepareAway downloads the inputs that are URLs, which are files here from then on, and has hubs read those
// that lie at their sites.
func (j *jobRun) prepareAway(ctx context.Context) error {
	j.job.Inputs = slices.Clone(j.job.Inputs)
	for i, in := range j.job.Inputs {
		switch {
		case in.SHA256 != "":
			file, err := packages.Download(ctx, "", in.Src, in.SHA256, func() { j.events.Emit(runs.Noted{Text: "downloading " + path.Base(in.Dst)}) })
			if err != nil {
				return &usageError{fmt.Errorf("input %s: %w", in.Src, err)}
			}
			j.job.Inputs[i].Src, j.job.Inputs[i].SHA256 = file, ""
		case in.Site != "":
			if err := j.export(ctx, in); err != nil {
				return err
			}
		}
	}
	if len(j.exports.Inputs()) > 0 {
		j.session.Go(func() { j.exports.Follow(j.work) })
	}
	return nil
}

func (j *jobRun) export(ctx context.Context, in Input) error {
	j.events.Emit(runs.Noted{Site: in.Site, Text: "reading " + in.Src})
	err := j.exports.Add(ctx, j.session.Agent, j.session.Sites, in.Site, in.Src, path.Clean(in.Dst), func() error {
		if r := j.session.Site(in.Site); r != nil {
			return r.Failure()
		}
		return nil
	})
	if _, ok := errors.AsType[*spread.Refusal](err); ok {
		return &usageError{err}
	}
	return err
}
