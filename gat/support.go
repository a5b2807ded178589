package gat

import (
	"cmp"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// A Field is the name of a field of [Resources].
type Field string

// The fields of [Resources]. Shape has no constant: every backend accepts the shapes [Array] and [Single], and
// FieldNodes stands for the shape [Multi].
const (
	FieldNodes       Field = "Nodes"
	FieldCores       Field = "Cores"
	FieldGPUs        Field = "GPUs"
	FieldMemory      Field = "Memory"
	FieldDisk        Field = "Disk"
	FieldWalltime    Field = "Walltime"
	FieldMinWalltime Field = "MinWalltime"
	FieldQueue       Field = "Queue"
	FieldAccount     Field = "Account"
	FieldConstraint  Field = "Constraint"
	FieldImage       Field = "Image"
	FieldExclusive   Field = "Exclusive"
	FieldInside      Field = "Inside"
	FieldNative      Field = "Native"
	FieldWarning     Field = "Warning"
)

// Support lists the fields of [Resources] that a backend accepts. [Site] refuses a job that sets any other field.
// A field that is added to Resources is therefore refused everywhere, until a backend lists it.
type Support struct {
	// Title is the name of the middleware in messages, such as "Slurm". The default is "the site".
	Title string

	// Fields are the fields that the backend passes on to the middleware.
	Fields []Field

	// Ignored are the fields that the middleware has no use for, and without which a job still runs correctly.
	Ignored []Field

	// ViaQueue and ViaNative are the fields that the backend cannot pass on, but that the user can obtain in
	// another way. They are accepted if the job has a Queue, or Native options, respectively.
	ViaQueue  []Field
	ViaNative []Field

	// NativeExample shows the form of a Native option in hints, such as "NAME=VALUE". The default is "FLAG".
	NativeExample string
}

// Supporter is the ability of a [Backend] to accept [Resources]. Other backends, such as those for plain hosts and
// clouds, accept none.
type Supporter interface {
	Support() Support
}

// SupportOf returns the fields that a backend accepts. It returns the zero Support if b does not implement
// [Supporter].
func SupportOf(b Backend) Support {
	if s, ok := b.(Supporter); ok {
		return s.Support()
	}
	return Support{}
}

// Check returns an error if r sets a field that s does not accept. The error has class [Invalid] and matches
// [ErrCannot]. [Site] calls Check before a submission, and backends may call it too.
func (s Support) Check(r Resources) error {
	// Only a job of the shape Multi needs support for Nodes. The other shapes are ways to submit the same jobs.
	r.Nodes = 0
	if r.Shape == Multi {
		r.Nodes = 1
	}
	r.Shape = Array

	return s.check(setFields(r))
}

// check returns an error for the first of a job's fields that s does not accept.
func (s Support) check(set []Field) error {
	accepted := slices.Concat(s.Fields, s.Ignored)
	if slices.Contains(set, FieldQueue) {
		accepted = append(accepted, s.ViaQueue...)
	}
	if slices.Contains(set, FieldNative) {
		accepted = append(accepted, s.ViaNative...)
	}

	for _, f := range set {
		if !slices.Contains(accepted, f) {
			return s.refusal(f)
		}
	}
	return nil
}

// setFields returns the fields of a struct that are neither zero nor empty. It uses reflection, so that no list of
// fields can become incomplete.
func setFields(resources any) []Field {
	var set []Field
	for field, value := range reflect.ValueOf(resources).Fields() {
		isEmpty := value.Kind() == reflect.Slice && value.Len() == 0
		if !value.IsZero() && !isEmpty {
			set = append(set, Field(field.Name))
		}
	}
	return set
}

// refusal returns the error for a field that s does not accept. Unless a case says otherwise, the site's key for a
// field is its name in lower case.
func (s Support) refusal(f Field) error {
	key := strings.ToLower(string(f))
	action := "use the setting " + key
	fixes := []string{"remove the site's setting " + key}
	hasNative := slices.Contains(s.Fields, FieldNative)

	switch f {
	case FieldNodes:
		action = "run jobs with several nodes"
		fixes = []string{"use --set shape=array"}
		hasNative = false // no option makes the backend start the command on each node
	case FieldInside:
		action = "run a command inside a job, so pilots need a hub"
		fixes = []string{"use --set hub=auto", "--set hub=public with --listen HOST:PORT"}
		hasNative = false
	case FieldGPUs:
		action = "request GPUs"
		fixes = []string{"run without GPUs"}
	case FieldExclusive:
		action = "request whole nodes"
		fixes = []string{"use --set exclusive=false"}
	}

	native := "pass the scheduler's own option with --set native=" + cmp.Or(s.NativeExample, "FLAG")
	if slices.Contains(s.ViaQueue, f) {
		fixes = append(fixes, "choose a suitable queue with --set queue=NAME")
	}
	if slices.Contains(s.ViaNative, f) {
		fixes = append(fixes, native)
	} else if hasNative {
		fixes[0] += ", and " + native
	}

	err := fmt.Errorf("%s %w", cmp.Or(s.Title, "the site"), cannot(action))
	return &Error{Class: Invalid, Op: OpSubmit, Err: err, Hint: strings.Join(fixes, ", or ")}
}

// Render returns what b would submit for spec, without any I/O. Like [Site.Submit], it refuses resources that b does
// not accept. The result is empty if b is not a [Renderer].
func Render(b Backend, u *url.URL, spec JobSpec) (Rendering, error) {
	r, ok := b.(Renderer)
	if !ok {
		return Rendering{}, nil
	}
	if err := SupportOf(b).Check(spec.Resources); err != nil {
		return Rendering{}, err
	}
	return r.Render(u, spec)
}
