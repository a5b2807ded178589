package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A boundFlag is a flag with the functions that store its value in a field, and read it from there.
type boundFlag struct {
	cli.Flag
	store func(*cli.Command) error
	// load returns the values that the flag needs to give the field its content. There are none for the default.
	load func() []string
}

func (f boundFlag) name() string { return f.Names()[0] }

type boundFlags []boundFlag

// apply stores the value of each flag that was given in the field bound to it; a list flag appends to its
// field. Other fields are unchanged, so "zorilla rerun" can apply its flags to the saved request of the
// earlier run.
func (flags boundFlags) apply(c *cli.Command) error {
	for _, f := range flags {
		if !c.IsSet(f.name()) {
			continue
		}
		if err := f.store(c); err != nil {
			return &usageError{err: err}
		}
	}
	return nil
}

// arguments is the inverse of apply. It returns the flags that give the bound fields their contents.
func (flags boundFlags) arguments() (args []string) {
	for _, f := range flags {
		_, isBool := f.Flag.(*cli.BoolFlag)
		for _, value := range f.load() {
			args = append(args, "--"+f.name())
			if !isBool {
				args = append(args, value)
			}
		}
	}
	return args
}

// valueIf returns a list with the value if it is set, and otherwise nil.
func valueIf(isSet bool, value string) []string {
	if !isSet {
		return nil
	}
	return []string{value}
}

// definitions returns the flags for a [cli.Command].
func (flags boundFlags) definitions(more ...cli.Flag) (list []cli.Flag) {
	for _, f := range flags {
		list = append(list, f.Flag)
	}
	return append(list, more...)
}

// only returns the flags with the given names.
func (flags boundFlags) only(names ...string) boundFlags {
	return slices.DeleteFunc(slices.Clone(flags), func(f boundFlag) bool { return !slices.Contains(names, f.name()) })
}

// without returns all flags except those with the given names.
func (flags boundFlags) without(names ...string) boundFlags {
	return slices.DeleteFunc(slices.Clone(flags), func(f boundFlag) bool { return slices.Contains(names, f.name()) })
}

func bindBool(field *bool, f *cli.BoolFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = c.Bool(f.Name)
		return nil
	}, func() []string { return valueIf(*field, "true") }}
}

func bindString[T ~string](field *T, f *cli.StringFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = T(c.String(f.Name))
		return nil
	}, func() []string { return valueIf(*field != "" && string(*field) != f.Value, string(*field)) }}
}

// bindName binds a flag whose value is a name or a path, and cannot be empty.
func bindName(field *string, f *cli.StringFlag) boundFlag { return notEmpty(bindString(field, f)) }

// notEmpty makes a flag refuse an empty value.
func notEmpty(f boundFlag) boundFlag {
	return boundFlag{f.Flag, func(c *cli.Command) error {
		if c.String(f.name()) == "" {
			return hint.Errorf(fmt.Errorf("--%s has no value", f.name()), "check whether a shell variable in your command is empty")
		}
		return f.store(c)
	}, f.load}
}

func bindList(field *[]string, f *cli.StringSliceFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = slices.Concat(*field, c.StringSlice(f.Name))
		return nil
	}, func() []string { return *field }}
}

// bindSettings binds --set, a list of KEY=VALUE settings for sites. In "zorilla rerun" they replace the
// earlier run's settings of the same keys.
func bindSettings(field *[]string, f *cli.StringSliceFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = sites.Override(*field, c.StringSlice(f.Name))
		return nil
	}, func() []string { return *field }}
}

// bindInt binds an integer flag to field, and validates the value with check.
func bindInt(field *int, check func(int) error, f *cli.IntFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = c.Int(f.Name)
		return check(*field)
	}, func() []string { return valueIf(*field > 0 && *field != f.Value, strconv.Itoa(*field)) }}
}

// bindIntOrNone is like bindInt, but stores an explicit 0 as [workload.None].
func bindIntOrNone(field *int, check func(int) error, f *cli.IntFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		n := c.Int(f.Name)
		*field = cmp.Or(n, workload.None)
		return check(n)
	}, func() []string { return valueIf(*field != 0, strconv.Itoa(max(0, *field))) }}
}

func bindParsed[T any](field *T, parse func(string) (T, error), f *cli.StringFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) (err error) {
		if *field, err = parse(c.String(f.Name)); err != nil {
			return fmt.Errorf("--%s: %w", f.Name, err)
		}
		return nil
	}, func() []string { return unparse(*field) }}
}

// unparse returns the values of a flag of [bindParsed] whose field has the given content. A number is a size.
func unparse(field any) []string {
	switch value := field.(type) {
	case time.Duration:
		if value%time.Second != 0 {
			return []string{value.String()}
		}
		return valueIf(value != 0, format.FormatDuration(value))
	case int64:
		return valueIf(value != 0, bytesize.FormatExact(value))
	case iaas.Money:
		return valueIf(value != 0, strconv.FormatFloat(value.Dollars(), 'f', -1, 64))
	case []string:
		return value
	}
	panic(fmt.Sprintf("a flag has a value of the unknown type %T", field))
}

// bindRate binds a flag whose value is a bandwidth.
func bindRate(field *int64, f *cli.StringFlag) boundFlag {
	bound := bindParsed(field, policy.ParseRate, f)
	bound.load = func() []string { return valueIf(*field != 0, bytesize.FormatExact(*field)+"/s") }
	return bound
}

// bindMemory binds a flag whose value is a size or a range of sizes.
func bindMemory(s *workload.FullSpec, f *cli.StringFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) (err error) {
		if s.Memory, s.MaxMemory, err = workload.ParseMemory(c.String(f.Name)); err != nil {
			return fmt.Errorf("--%s: %w", f.Name, err)
		}
		return nil
	}, func() []string {
		text := bytesize.FormatExact(s.Memory)
		if s.MaxMemory > 0 {
			text += ".." + bytesize.FormatExact(s.MaxMemory)
		}
		return valueIf(s.Memory > 0, text)
	}}
}

// bindPorts binds a flag whose values are lists of ports, separated by commas.
func bindPorts(field *[]uint16, f *cli.StringSliceFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		for text := range strings.SplitSeq(strings.Join(c.StringSlice(f.Name), ","), ",") {
			port, err := portOf(strings.TrimSpace(text))
			if err != nil {
				return fmt.Errorf("--%s: %w", f.Name, err)
			}
			*field = append(*field, port)
		}
		return workload.CheckReversePorts(*field)
	}, func() (values []string) {
		for _, port := range *field {
			values = append(values, strconv.Itoa(int(port)))
		}
		return values
	}}
}

// bindInputs binds a flag to the inputs of a Spec, whose Dir is the base of their paths.
func bindInputs(s *workload.FullSpec, f *cli.StringSliceFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		for _, text := range c.StringSlice(f.Name) {
			in, err := workload.ParseInput(s.Dir, text)
			if err != nil {
				return fmt.Errorf("--%s %s: %w", f.Name, quoted.Path(text), err)
			}
			s.Inputs = append(s.Inputs, in)
		}
		return nil
	}, func() (values []string) {
		for _, in := range s.Inputs {
			values = append(values, in.FlagValue())
		}
		return values
	}}
}

// parseSize parses a size that is more than zero.
func parseSize(text string) (int64, error) {
	if strings.Contains(text, "..") {
		return 0, hint.Errorf(errors.New("only the --memory of a sweep can be a range"), "give one size")
	}
	n, err := bytesize.Parse(text)
	if err == nil && n <= 0 {
		err = errors.New("the size must be greater than zero")
	}
	return n, err
}

// atLeast returns a parser for durations that rejects those below shortest.
func atLeast(shortest time.Duration) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		d, err := format.ParseDuration(text)
		if err == nil && d < shortest {
			err = fmt.Errorf("%q is too short: the minimum is %v", text, shortest)
		}
		return d, err
	}
}
