package executor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// supplyInstalled returns the layer with the user's copies of the programs that this host lacks; see
// [wire.Needs].Installed.
func (f *fallback) supplyInstalled(ctx context.Context) (layer, error) {
	needs := f.wanted.Needs
	has := func(name string) bool {
		if _, err := runtimes.FindProgramIf(name, valueOf(f.env, "PATH"), f.view.canRun); err == nil {
			return true
		}
		return needs.Lenient && f.x.Environment.shells.ModuleWith(ctx, f.env, name) != "" // the command probably loads that module
	}
	host := f.host(f.workDir.Path())
	verdict := host.CheckInstalled(needs, has)

	var supplied layer
	for _, program := range verdict.Unfit {
		problem := fmt.Errorf("this host has no %s, and cannot run your copy: %s", program.Name, hint.Of(program.Err).Text())
		err := hint.Errorf(problem, "%s", withAdvice(program.Installed))
		if !program.Optional {
			return layer{}, err
		}
		supplied.ifFailed = append(supplied.ifFailed, err.Error())
	}
	if len(verdict.Sent) == 0 {
		return supplied, nil
	}

	place, err := f.request(ctx, verdict.Lacks)
	if err != nil {
		err = fmt.Errorf("this host lacks %s, and your copy could not be sent: %w", namesOf(verdict.Sent), err)
		isRequired := slices.ContainsFunc(verdict.Sent, func(p wire.Installed) bool { return !p.Optional })
		mayDoWithout := !isRequired && ctx.Err() == nil && !isLostConnection(err)
		if !mayDoWithout {
			return layer{}, err
		}
		supplied.ifFailed = append(supplied.ifFailed, hint.Add(err.Error(), withAdvice(verdict.Sent...)))
		return supplied, nil
	}

	supplied.dir = place.Dir()
	supplied.env = place.Env()
	if verdict.UsesPackages {
		supplied.env = append(supplied.env, "LD_LIBRARY_PATH+={LD_LIBRARY_PATH}:"+host.PackageDir, "LD_LIBRARY_PATH?="+host.PackageDir)
	}

	suspects := slices.DeleteFunc(verdict.Sent, func(p wire.Installed) bool { return p.Starter })
	if len(suspects) > 0 {
		text := fmt.Sprintf("the host got your copy of %s, but no other files of the package, such as plugins or data in /usr/share", namesOf(suspects))
		supplied.ifFailed = append(supplied.ifFailed, hint.Add(text, "if the failure is about such a file, "+withAdvice(suspects...)))
	}
	return supplied, nil
}

func namesOf(programs []wire.Installed) string {
	var names []string
	for _, program := range programs {
		names = append(names, program.Name)
	}
	return strings.Join(names, ", ")
}

// withAdvice returns the hint that installs programs completely.
func withAdvice(programs ...wire.Installed) string {
	var flags []string
	for _, program := range programs {
		if program.Package == "" {
			return "install the program's conda package: add --with NAME"
		}
		if flag := "--with " + program.Package; !slices.Contains(flags, flag) {
			flags = append(flags, flag)
		}
	}
	return "install the conda package: add " + strings.Join(flags, " ")
}
