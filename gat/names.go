package gat

import "context"

// A Name is something that a job asks for and that only some clusters have, such as a queue
// or an account.
type Name struct {
	Kind  NameKind
	Value string
	// Scheduler is the scheduler whose syntax Value uses, such as "slurm".
	Scheduler string
}

// NameKind is the type of object that a [Name] refers to.
type NameKind string

// The kinds of names.
const (
	QueueName       NameKind = "queue"
	AccountName     NameKind = "account"
	ProjectName     NameKind = "project"
	QOSName         NameKind = "QOS"
	ReservationName NameKind = "reservation"
	ConstraintName  NameKind = "constraint" // a required property of the node
	ResourceName    NameKind = "resource"   // a resource that the job requires
	LicenseName     NameKind = "license"
	NodeName        NameKind = "node"
	ExcludedName    NameKind = "excluded node"
	GPUName         NameKind = "GPU model"
	OptionName      NameKind = "option" // an option of the submit command, with its value
)

// String returns kind and value, such as "partition short".
func (n Name) String() string {
	if n.Kind == QueueName && n.Scheduler == "slurm" {
		return "partition " + n.Value
	}
	return string(n.Kind) + " " + n.Value
}

// Namer is the ability to ask a scheduler which of the given queues, accounts and other [Name] values it
// knows.
type Namer interface {
	// AddNames finds out which of the given queues, accounts and other names the scheduler knows. It
	// returns a copy of r that also requests those, and their list. It submits nothing.
	AddNames(ctx context.Context, r Resources, names []Name) (Resources, []Name, error)
}

// AddNames finds out which of the given queues, accounts and other names the site's scheduler knows. It
// returns the resource request with those added, and their list. If the site has no scheduler, the error
// matches [ErrCannot]. See [Namer].
func (s *Site) AddNames(ctx context.Context, to Resources, names []Name) (with Resources, known []Name, err error) {
	const op = "look up names"
	err = s.each(ctx, op, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Namer](l, op)
		if err != nil {
			return err
		}
		o := s.observe(r, op, "")
		with, known, err = a.AddNames(ctx, to, names)
		return o.end(err)
	})
	return with, known, err
}
