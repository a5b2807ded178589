package enter

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// The command-line options of the helper process; see [Main]. Most encode the field of [Spec] with the same name.
const (
	optionBind        = "--bind"
	optionMount       = "--mount"
	optionHidden      = "--hidden"
	optionUnlisted    = "--unlisted"
	optionImage       = "--image"
	optionOverlay     = "--overlay"
	optionSandbox     = "--sandbox"
	optionInternet    = "--internet"
	optionPort        = "--port"
	optionFilter      = "--network-filter"
	optionShielded    = "--shielded"
	optionLowPriority = "--low-priority"
	optionLimits      = "--limits"

	optionCloned = "--cloned" // the helper runs in the new user and mount namespaces
	optionLocate = "--locate" // print the program's path instead of running it

	readOnlySuffix = "-ro" // follows optionBind or optionMount
)

// options returns the command-line options for the helper process. They encode all of s except Namespaces,
// which nsenter(1) joins.
func (s Spec) options() (options []string) {
	add := func(present bool, words ...string) {
		if present {
			options = append(options, words...)
		}
	}
	addBinds := func(option string, binds []mountns.Bind) {
		for _, b := range binds {
			add(!b.ReadOnly, option, b.Path, b.Real)
			add(b.ReadOnly, option+readOnlySuffix, b.Path, b.Real)
		}
	}
	addBinds(optionBind, s.Binds)
	if s.Isolated() {
		addBinds(optionMount, s.System)
		addBinds(optionMount, s.Mounts)
		for _, path := range s.Hidden {
			options = append(options, optionHidden, path)
		}
		for _, path := range s.Unlisted {
			options = append(options, optionUnlisted, path)
		}
		for _, port := range s.Sockets.Ports {
			options = append(options, optionPort, strconv.Itoa(int(port)))
		}
		add(s.Image != "", optionImage, s.Image)
		add(s.Overlay, optionOverlay)
		add(s.Sandbox != "", optionSandbox, string(s.Sandbox))
		add(s.Sockets.Internet, optionInternet)
		if l := s.Limits; l != (Limits{}) && s.Sandbox != "" {
			options = append(options, optionLimits, fmt.Sprintf(limitsFormat, l.Memory, l.Threads, l.Idle))
		}
	}
	add(s.NetworkFilter != "", optionFilter, s.NetworkFilter)
	add(s.LowPriority, optionLowPriority)
	add(s.Shielded && len(options) > 0, optionShielded)
	return options
}

// A request is the parsed command line of the helper.
type request struct {
	spec           Spec
	cloned, locate bool
	argv           []string
}

func parse(args []string) (r request, err error) {
	s := &r.spec
	next := func() (word string) {
		if len(args) > 0 {
			word, args = args[0], args[1:]
		}
		return word
	}
	for len(args) > 1 {
		switch option, readOnly := strings.CutSuffix(next(), readOnlySuffix); option {
		case "--":
			r.argv = args
			return r, nil
		case optionBind:
			s.Binds = append(s.Binds, mountns.Bind{Path: next(), Real: next(), ReadOnly: readOnly})
		case optionMount:
			s.Mounts = append(s.Mounts, mountns.Bind{Path: next(), Real: next(), ReadOnly: readOnly})
		case optionHidden:
			s.Hidden = append(s.Hidden, next())
		case optionUnlisted:
			s.Unlisted = append(s.Unlisted, next())
		case optionPort:
			port, err := strconv.ParseUint(next(), 10, 16)
			if err != nil {
				return r, err
			}
			s.Sockets.Ports = append(s.Sockets.Ports, uint16(port))
		case optionImage:
			s.Image = next()
		case optionOverlay:
			s.Overlay = true
		case optionSandbox:
			s.Sandbox = wire.SandboxLevel(next())
		case optionInternet:
			s.Sockets.Internet = true
		case optionFilter:
			s.NetworkFilter = next()
		case optionShielded:
			s.Shielded = true
		case optionLowPriority:
			s.LowPriority = true
		case optionLimits:
			if _, err := fmt.Sscanf(next(), limitsFormat, &s.Limits.Memory, &s.Limits.Threads, &s.Limits.Idle); err != nil {
				return r, err
			}
		case optionCloned:
			r.cloned = true
		case optionLocate:
			r.locate = true
		default:
			return r, fmt.Errorf("unknown option %q", option)
		}
	}
	return r, errors.New("no program given")
}

// escape precedes the name of each variable of an isolated program, until that program starts. The helper and
// nsenter(1) run outside the sandbox and the image, so variables such as LD_PRELOAD must not affect them.
const escape = "ZORILLA_ESCAPED_"

// environ returns the environment of the program.
func (r request) environ() []string {
	env := os.Environ()
	if r.spec.Isolated() {
		for i := range env {
			env[i] = strings.TrimPrefix(env[i], escape)
		}
	}
	return env
}

// valueOf returns the last value of the variable name in env.
func valueOf(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}
