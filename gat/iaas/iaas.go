// Package iaas is the contract of backends whose sites rent out machines: clouds.
//
// The login of such a backend is a [Cloud]. It takes no jobs; it starts instances, which
// are then reached like any other host. It decides nothing about money.
//
// The one rule: everything gets its [Tags] in the call that creates it. So whoever has the
// account's credentials can find it again, even if the reply was lost.
//
// All times are those of the provider's clock, which every [Listing] tells. The clock of this
// machine may be wrong.
package iaas

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"time"
)

// Lag is how long a provider may deny knowing a thing that it has just created.
const Lag = 5 * time.Minute

// Cloud is the ability of a login to start instances. Its methods are safe for concurrent use.
type Cloud interface {
	// Describe tells what can be rented. It creates nothing.
	Describe(ctx context.Context, q Query) (Catalogue, error)

	// Admit creates the firewall of a run's site, or changes whom it lets in. It returns
	// the firewall with ID and Allow filled in.
	Admit(ctx context.Context, f Firewall) (Firewall, error)

	// Launch asks for instances. After an error they may come nevertheless; after a
	// refusal this call has started none.
	Launch(ctx context.Context, o Order) (Answer, error)

	// Explain tells why a fleet has fewer instances than were ordered.
	Explain(ctx context.Context, fleet string) (Refusal, error)

	// List finds things by their tags. What is younger than [Lag] may be missing.
	List(ctx context.Context, f Filter) (Listing, error)

	// Remove removes things of one kind, a fleet with its instances. If the provider does not
	// know some, it removes the others and returns an error of class NotFound.
	Remove(ctx context.Context, things []Thing) error
}

// Priced is the ability of a backend to tell types and prices without a login.
type Priced interface {
	Prices(u *url.URL) Catalogue
}

// A Query says what the user has chosen. Empty fields leave the choice to the backend.
type Query struct {
	Types   []string `json:"types,omitempty"`
	Image   string   `json:"image,omitempty"`
	Subnets []string `json:"subnets,omitempty"`
	Priced  bool     `json:"priced,omitempty"` // the user has given the price
	Rights  bool     `json:"rights,omitempty"` // also try whether the account may do all that a run does
}

// A Catalogue is what a cloud offers.
type Catalogue struct {
	Types   []Type           `json:"types"`
	Images  map[string]Image `json:"images"`  // by processor
	Network string           `json:"network"` // that has the subnets
	Subnets []string         `json:"subnets"`
	Inner   []netip.Prefix   `json:"inner"` // their addresses
	Fees    Fees             `json:"fees"`
	Source  string           `json:"source"` // of the prices, with their date

	// Fleets says that the provider itself ends instances when they expire, and that it
	// takes an order only once, however often it is sent.
	Fleets bool `json:"fleets"`
}

// A Type is a kind of instance.
type Type struct {
	Name   string `json:"name"`
	Arch   string `json:"arch"` // "amd64" or "arm64"
	Cores  int    `json:"cores"`
	Memory int64  `json:"memory"` // bytes
	GPUs   int    `json:"gpus,omitempty"`
	Price  Money  `json:"price"` // of an hour on demand; 0 means unknown

	Special bool `json:"special,omitempty"` // it is used only when the user names it
}

// An Image is what instances boot.
type Image struct {
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	GiB   int      `json:"gib"`             // least size of the disk
	Root  string   `json:"root"`            // its device
	Other []string `json:"other,omitempty"` // devices of further disks, which are left out
}

// Fees are what an instance costs besides its price, at most.
type Fees struct {
	Disk    Money `json:"disk"`    // a GiB for an hour
	Address Money `json:"address"` // a public one for an hour
	Out     Money `json:"out"`     // a GB sent to the internet
	Inner   Money `json:"inner"`   // a GB sent to another subnet
}

// Tags say whose a thing is, and when anybody may remove it.
type Tags struct {
	Run     string    `json:"run"`
	Site    string    `json:"site"`
	Owner   string    `json:"owner"`
	Order   int       `json:"order,omitempty"` // from 1; 0 for a firewall
	Expires time.Time `json:"expires"`
}

// Name is the name of the firewall or order with these tags. It is also the order's token.
func (t Tags) Name() string { return fmt.Sprintf("zorilla-%s-%s-%d", t.Run, t.Site, t.Order) }

// A Firewall lets in SSH from some addresses, and everything from the instances behind it.
type Firewall struct {
	Tags
	ID      string         `json:"id,omitempty"`
	Network string         `json:"network"`
	Allow   []netip.Prefix `json:"allow,omitempty"` // none means this machine's public address
	Port    uint16         `json:"port,omitempty"`  // a TCP port that is open to everybody; 0 means none
}

// MaxUserData is the largest [Order.UserData], in bytes.
const MaxUserData = 16 << 10

// An Order asks for instances. Each has a public address, no role, and one disk. When it
// powers off it is terminated, with disk and address.
type Order struct {
	Tags
	Count    int      `json:"count"`
	Types    []string `json:"types"` // any of them, cheapest first
	Spot     bool     `json:"spot,omitempty"`
	Fleet    bool     `json:"fleet,omitempty"` // see [Catalogue.Fleets]
	Image    Image    `json:"image"`
	GiB      int      `json:"gib"`
	Subnets  []string `json:"subnets"`
	Firewall string   `json:"firewall"`
	UserData []byte   `json:"user_data"`
}

// Validate refuses an order whose instances could not be found again, or would not end.
func (o Order) Validate() error {
	switch {
	case o.Run == "" || o.Order < 1 || o.Expires.IsZero() || o.Count < 1 || len(o.Types) == 0 || len(o.Subnets) == 0 || o.Firewall == "" || len(o.UserData) == 0:
		return fmt.Errorf("the order %s is not complete", o.Name())
	case len(o.UserData) > MaxUserData:
		return fmt.Errorf("the user-data has %d bytes, at most %d are possible; name fewer addresses under allow, or fewer subnets", len(o.UserData), MaxUserData)
	}
	return nil
}

// An Answer is what became of an order.
type Answer struct {
	Made    []Thing `json:"made,omitempty"` // also after a refusal
	Refusal Refusal `json:"refusal,omitzero"`
}

// A Refusal is why instances do not come. The zero value is none.
type Refusal struct {
	Cause Cause  `json:"cause"`
	Text  string `json:"text"`
}

// Cause says what helps after a refusal.
type Cause string

// The causes.
const (
	Busy     Cause = "busy"     // asking again later
	Capacity Cause = "capacity" // another type, or the other market
	Quota    Cause = "quota"    // the other market
	Final    Cause = "final"    // nothing
)

// A Filter chooses things.
type Filter struct {
	Run  string `json:"run,omitempty"` // empty means those of all runs and sites
	Site string `json:"site,omitempty"`
	All  bool   `json:"all,omitempty"` // of all kinds, not only instances
}

// A Listing is what a provider had at one time.
type Listing struct {
	Now    time.Time `json:"now"`
	Things []Thing   `json:"things"`

	// Account is whose things these are. It is empty if the provider does not tell.
	Account string `json:"account,omitempty"`
}

// Kind is the kind of a [Thing].
type Kind string

// The kinds, in the order in which they can be removed.
const (
	KindFleet    Kind = "fleet"
	KindInstance Kind = "instance"
	KindTemplate Kind = "launch template"
	KindDisk     Kind = "disk"
	KindFirewall Kind = "security group"
)

// A Thing is something that a run has made at a provider.
type Thing struct {
	Tags
	Kind  Kind   `json:"kind"`
	ID    string `json:"id"`
	State State  `json:"state,omitempty"`

	// Of instances. They may get their addresses late.
	Type    string     `json:"type,omitempty"`
	Public  netip.Addr `json:"public,omitzero"`
	Private netip.Addr `json:"private,omitzero"`
}

// State is how far a thing is with ending.
type State string

// The states.
const (
	Alive   State = ""
	Stopped State = "stopped" // by somebody else; its disk still costs money
	Ending  State = "ending"
	Gone    State = "gone" // it is listed for about an hour more
)
