package runner

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// checkSiteInputs validates the inputs that are stored at sites.
func (j *jobRun) checkSiteInputs() error {
	n := 0
	for _, in := range j.job.Inputs {
		if in.Site == "" {
			continue
		}
		if err := session.CheckSource(j.cfg.Sites, in.Site); err != nil {
			flag := "input"
			if in.IsImage() {
				flag = "image"
			}
			return fmt.Errorf("%s %s:%s: %w", flag, in.Site, in.Src, err)
		}
		n++
		if n > wire.MaxSiteInputs {
			return hint.Errorf(fmt.Errorf("more than %d inputs are stored at sites", wire.MaxSiteInputs), "pass their parent directories to --input")
		}
	}
	return nil
}

// download downloads the inputs that are URLs, and replaces each with its local file.
func (j *jobRun) download(ctx context.Context) error {
	j.job.Inputs = slices.Clone(j.job.Inputs)
	for i, in := range j.job.Inputs {
		if in.SHA256 == "" {
			continue
		}
		file, err := j.session.Hubs().Download(ctx, in.Src, in.SHA256, func(site string) { j.events.Emit(record.Noted{Site: site, Text: "downloading " + path.Base(in.Dst)}) })
		if err != nil {
			return &usageError{fmt.Errorf("input %s: %w", in.Src, err)}
		}
		j.job.Inputs[i].Src, j.job.Inputs[i].SHA256 = file, ""
	}
	return nil
}

// exportAll asks hubs to read and serve the inputs that are stored at their sites.
func (j *jobRun) exportAll(ctx context.Context) error {
	for _, in := range j.job.Inputs {
		if in.Site == "" {
			continue
		}
		if err := j.export(ctx, in); err != nil {
			return err
		}
	}
	return nil
}

func (j *jobRun) export(ctx context.Context, in workload.Input) error {
	j.events.Emit(record.Noted{Site: in.Site, Text: "reading " + in.Src})
	outside, err := j.exports.Add(ctx, j.session.Hubs(), in.Site, in.Src, path.Clean(in.Dst))
	if outside != "" && len(j.cfg.Sites) > 1 {
		j.events.Emit(record.Warned{Site: in.Site, Text: hint.Add(fmt.Sprintf("workers at other sites do not get the symbolic links that point outside %s: %s", in.Src, outside),
			"add --input for each target")})
	}
	if _, ok := errors.AsType[*session.Refusal](err); ok {
		return &usageError{err}
	}
	return err
}
