// Package iaas defines the interface of cloud backends, whose sites rent out machines.
//
// The login of such a backend is a [Cloud]. It does not accept jobs. It starts instances, which are then
// used like any other host. It makes no decisions about spending.
//
// Every resource gets its [Tags] in the same call that creates it. Anyone with the account's credentials
// can therefore find the resource again, even if the reply was lost.
//
// All times refer to the provider's clock, which every [Listing] reports, because the local clock may be
// wrong.
package iaas

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Lag is how long a provider may report a newly created resource as unknown.
const Lag = 5 * time.Minute

// Cloud is the ability of a login to start instances. Its methods are safe for concurrent use.
type Cloud interface {
	// Describe returns the instance types, images and networks that are available. It creates nothing.
	Describe(ctx context.Context, q Query) (Catalogue, error)

	// Admit creates the firewall for a run's site, or updates the addresses that it allows. It returns the
	// firewall with ID and Allow filled in.
	Admit(ctx context.Context, f Firewall) (Firewall, error)

	// Launch requests instances. If it returns an error, instances may still start. If the answer has a
	// refusal, this call has started none.
	Launch(ctx context.Context, o Order) (Answer, error)

	// Explain reports how far the provider has got with a fleet (a group of instances from one order), and
	// why the fleet has fewer instances than were ordered.
	Explain(ctx context.Context, fleet string) (Progress, error)

	// Diagnose collects the information that may explain why an instance has died or is unreachable. It
	// omits any part that the provider does not report.
	Diagnose(ctx context.Context, instance string) (Diagnosis, error)

	// List finds resources by their tags. Resources younger than [Lag] may be missing.
	List(ctx context.Context, f Filter) (Listing, error)

	// Remove removes resources, which must all be of the same kind. Removing a fleet also removes its
	// instances. If the provider does not know some of the resources, Remove removes the others and
	// returns an error of class NotFound.
	Remove(ctx context.Context, resources []Resource) error
}

// Priced is the ability of a backend to list instance types and prices without a login.
type Priced interface {
	Prices(u *url.URL) Catalogue
}

// A Query holds the user's choices. The backend chooses the values of empty fields.
type Query struct {
	Types   []string `json:"types,omitempty"`
	Image   string   `json:"image,omitempty"`
	Subnets []string `json:"subnets,omitempty"`
	GPU     bool     `json:"gpu,omitempty"`    // the default image must have GPU drivers
	Priced  bool     `json:"priced,omitempty"` // the user has specified the instances' price
	Rights  bool     `json:"rights,omitempty"` // also check that the account has all permissions that a run needs
	Rules   Rules    `json:"rules,omitzero"`

	// Sample is the instance for which Rights are checked, because a policy may depend on its type, image or disk.
	Sample Sample `json:"sample,omitzero"`
}

// A Sample describes an instance that a run would rent.
type Sample struct {
	Type string `json:"type"`
	Arch string `json:"arch"`
	GiB  int    `json:"gib"`
}

// Rules are the settings that an institution's account may require of every instance.
type Rules struct {
	Labels    map[string]string `json:"labels,omitempty"`    // the user's own tags, for every resource
	Encrypted bool              `json:"encrypted,omitempty"` // disks are encrypted
	Key       string            `json:"key,omitempty"`       // the encryption key; empty means the account's default key
	Firewalls []string          `json:"firewalls,omitempty"` // IDs of existing firewalls, which replace that of the run
	Private   bool              `json:"private,omitempty"`   // instances get no public address
	Role      string            `json:"role,omitempty"`      // the instances' access role in the account
}

// A Catalogue is what a cloud offers.
type Catalogue struct {
	Types   []Type           `json:"types"`
	Images  map[string]Image `json:"images"`  // boot images, by processor architecture
	Network string           `json:"network"` // the network that contains the subnets
	Subnets []string         `json:"subnets"`
	Inner   []netip.Prefix   `json:"inner"` // address ranges of the subnets
	Fees    Fees             `json:"fees"`
	Source  string           `json:"source"` // source and date of the prices

	// Fleets is set if the provider itself terminates instances when they expire, and executes an order
	// only once even if it is sent repeatedly.
	Fleets bool `json:"fleets"`

	Traits []Trait `json:"traits,omitempty"` // also for types that Types lacks

	Warnings   []string `json:"warnings,omitempty"`   // settings that will probably prevent instances from working
	Unverified []string `json:"unverified,omitempty"` // permissions that [Query.Rights] could not check
}

// A Type is a kind of instance.
type Type struct {
	Name   string `json:"name"`
	Arch   string `json:"arch"` // "amd64" or "arm64"
	Cores  int    `json:"cores"`
	Memory int64  `json:"memory"` // bytes
	GPUs   int    `json:"gpus,omitempty"`
	Price  Money  `json:"price"` // on-demand price per hour; 0 means unknown

	Special bool `json:"special,omitempty"` // used only if the user names this type
}

// A Trait describes instance types that boot or run more slowly than others.
type Trait struct {
	Types    string        `json:"types"`                 // a pattern for their names, as for [path.Match]
	PowerOn  time.Duration `json:"power_on_ns,omitempty"` // how long they may take until their operating system starts
	Baseline float64       `json:"baseline,omitempty"`    // the percentage of each core that they may use; 0 means all
}

// TraitOf returns the first of the traits that applies to an instance type, or the zero value.
func TraitOf(traits []Trait, name string) Trait {
	for _, t := range traits {
		if ok, _ := path.Match(t.Types, name); ok { // an invalid pattern matches nothing
			return t
		}
	}
	return Trait{}
}

// An Image is a boot image for instances.
type Image struct {
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	GiB   int      `json:"gib"`             // minimum disk size
	Root  string   `json:"root"`            // device name of the root disk
	Other []string `json:"other,omitempty"` // device names of additional disks, which are not created
}

// Fees are upper bounds on the costs of an instance in addition to its hourly price.
type Fees struct {
	Disk    Money `json:"disk"`    // per GiB of disk and hour
	Address Money `json:"address"` // per public address and hour
	Out     Money `json:"out"`     // per GB sent to the internet
	Inner   Money `json:"inner"`   // per GB sent to another subnet
}

// Tags identify the owner of a resource, and the time after which anyone may remove it.
type Tags struct {
	Run     string    `json:"run"`
	Site    string    `json:"site"`
	Owner   string    `json:"owner"`
	Order   int       `json:"order,omitempty"` // order number, from 1; 0 for a firewall
	Expires time.Time `json:"expires"`
}

// Name returns the name of the firewall or order with these tags. The name is also the order's idempotency
// token.
func (t Tags) Name() string { return fmt.Sprintf("zorilla-%s-%s-%d", t.Run, t.Site, t.Order) }

// A Firewall allows SSH from some addresses, and all traffic between the instances behind it.
type Firewall struct {
	Tags
	ID      string         `json:"id,omitempty"`
	Network string         `json:"network"`
	Allow   []netip.Prefix `json:"allow,omitempty"` // empty means this machine's public address
	Port    uint16         `json:"port,omitempty"`  // a TCP port that is open to everybody; 0 means none

	Labels map[string]string `json:"labels,omitempty"` // see [Rules]

	// Pending means that the firewall exists, but is too new for the provider to accept its rules. Call [Cloud.Admit] again.
	Pending bool `json:"pending,omitempty"`
}

// MaxUserData is the largest [Order.UserData], in bytes.
const MaxUserData = 16 << 10

// An Order requests instances. Each instance has one disk. Unless the rules say otherwise, it has a public
// address and no access role in the cloud account. An instance that powers off is terminated, and its disk
// and address are released.
type Order struct {
	Tags
	Count    int      `json:"count"`
	Types    []string `json:"types"` // acceptable types, cheapest first
	Spot     bool     `json:"spot,omitempty"`
	Fleet    bool     `json:"fleet,omitempty"` // have the provider terminate the instances when they expire; see [Catalogue.Fleets]
	Image    Image    `json:"image"`
	GiB      int      `json:"gib"`
	Subnets  []string `json:"subnets"`
	Firewall string   `json:"firewall,omitempty"` // the run's firewall; empty if the rules name firewalls
	UserData []byte   `json:"user_data"`
	Rules    Rules    `json:"rules,omitzero"`
}

// Firewalls returns the IDs of the firewalls that the order's instances are behind.
func (o Order) Firewalls() []string {
	if o.Firewall != "" {
		return []string{o.Firewall}
	}
	return o.Rules.Firewalls
}

// Validate returns an error if the order is incomplete or its user data is too large. Without tags and an
// expiry, its instances could not be found again or would never end.
func (o Order) Validate() error {
	identified := o.Run != "" && o.Order >= 1 && !o.Expires.IsZero()
	hasInstances := o.Count >= 1 && len(o.Types) > 0 && len(o.UserData) > 0
	hasNetwork := len(o.Subnets) > 0 && len(o.Firewalls()) > 0

	switch {
	case !identified || !hasInstances || !hasNetwork:
		return fmt.Errorf("the instance request %s is incomplete", o.Name())
	case len(o.UserData) > MaxUserData:
		return hint.Errorf(fmt.Errorf("the instances' user data is %d bytes long, but the limit is %d", len(o.UserData), MaxUserData), "name fewer addresses with --set allow=..., or fewer subnets with --set subnet=...")
	}
	return nil
}

// An Answer is the result of an order.
type Answer struct {
	Created []Resource `json:"created,omitempty"` // created resources; may be set even after a refusal
	Refusal Refusal    `json:"refusal,omitzero"`
}

// A Refusal is the reason why a provider does not start instances. The zero value means no refusal.
type Refusal struct {
	Cause Cause  `json:"cause"`
	Text  string `json:"text"`           // the provider's own message, complete
	Hint  string `json:"hint,omitempty"` // the command or the page that fixes the cause

	// Limit is the account's quota in cores, if Cause is [Quota] and the provider has stated the number.
	Limit *int `json:"limit,omitempty"`
}

// Message returns the refusal's text with its hint.
func (r Refusal) Message() string { return hint.Add(r.Text, r.Hint) }

// A Cause is the reason why a cloud provider refused a request. The caller uses it to choose its next request.
type Cause string

// The causes after which another request may succeed.
const (
	Busy     Cause = "busy"     // the provider is busy; retry later
	Lagging  Cause = "lagging"  // the provider does not know the order's new firewall or template yet; send the same order again
	Capacity Cause = "capacity" // the provider has no such instances free; try another type, or switch between spot and on-demand
	Quota    Cause = "quota"    // the account's quota is reached; ask for fewer cores, or switch between spot and on-demand
)

// The causes that persist until the user or an administrator acts.
const (
	Permission   Cause = "permission"   // the credentials lack a permission, or are invalid
	ServiceRole  Cause = "service-role" // the account lacks a role that the provider itself needs
	FreePlan     Cause = "free-plan"    // the account's plan does not include the instance type or the image
	Verification Cause = "verification" // the provider has not verified the account yet
	Encryption   Cause = "encryption"   // the key for the disks cannot be used
	Policy       Cause = "policy"       // a policy of the account's organisation forbids the request
	Unknown      Cause = "unknown"      // any other cause
)

// Permanent reports whether c is a refusal that no other request will avoid.
func (c Cause) Permanent() bool {
	return !slices.Contains([]Cause{"", Busy, Lagging, Capacity, Quota}, c)
}

// Progress is the state of a fleet that may lack instances.
type Progress struct {
	Started int     `json:"started"`          // instances that have started, including those that are not listed yet
	Failed  bool    `json:"failed,omitempty"` // the provider has reported an error for the fleet as a whole, and not just for one zone
	Refusal Refusal `json:"refusal,omitzero"` // zero if the provider has given no reason so far
}

// A Diagnosis describes the surroundings of an instance. Network has one sentence for each finding.
type Diagnosis struct {
	Console []string `json:"console,omitempty"` // the last lines of the instance's console
	Network []string `json:"network,omitempty"` // the addresses that its firewalls admit, and its subnet's route
	Command string   `json:"command,omitempty"` // a command that prints the whole console
}

// A Filter selects resources.
type Filter struct {
	Run  string `json:"run,omitempty"` // the run whose resources are selected; empty means all runs and sites
	Site string `json:"site,omitempty"`
	All  bool   `json:"all,omitempty"` // include all kinds, not only instances
}

// A Listing is a snapshot of resources at a provider.
type Listing struct {
	Now       time.Time  `json:"now"`
	Resources []Resource `json:"resources"`

	// Account is the account that owns the resources. It is empty if the provider does not report it.
	Account string `json:"account,omitempty"`
}

// Kind is the kind of a [Resource].
type Kind string

// The kinds of cloud resources, in the order in which they can be removed.
const (
	KindFleet    Kind = "fleet"
	KindInstance Kind = "instance"
	KindTemplate Kind = "launch template"
	KindDisk     Kind = "disk"
	KindFirewall Kind = "security group"
)

// A Resource is an instance or other object that a run has created at a provider.
type Resource struct {
	Tags
	Kind  Kind   `json:"kind"`
	ID    string `json:"id"`
	State State  `json:"state,omitempty"`

	// These fields are set only for instances. The addresses may be assigned some time after the launch.
	Type    string     `json:"type,omitempty"`
	Public  netip.Addr `json:"public,omitzero"`
	Private netip.Addr `json:"private,omitzero"`

	Firewalls []string `json:"firewalls,omitempty"` // IDs of the firewalls that the instance is behind
	Ended     Refusal  `json:"ended,omitzero"`      // why the instance has ended, according to the provider
}

// State is the lifecycle state of a [Resource].
type State string

// The lifecycle states of a [Resource].
const (
	Alive   State = ""
	Stopped State = "stopped" // stopped by someone else; its disk still costs money
	Ending  State = "ending"
	Gone    State = "gone" // terminated, but listed for about another hour
)
