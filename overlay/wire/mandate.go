package wire

import (
	"crypto/sha256"
	"time"
)

// MaxMandateSites is the maximum number of sites in a [Mandate].
const MaxMandateSites = 128

// A Mandate is a launcher's signed permission for the nodes of one site to be the primary of a job while the
// launcher is away. Such a primary is called a manager. A pilot accepts work only from a launcher or a manager.
type Mandate struct {
	Job     JobID    `cbor:"2,keyasint"`
	Program [32]byte `cbor:"3,keyasint"` // [Program.Sum] of the only program that the workers may run
	Size    uint32   `cbor:"4,keyasint"` // number of ranks that the manager may grant
	By      NodeID   `cbor:"6,keyasint"` // the launcher
	Author  *Author  `cbor:"7,keyasint"` // the launcher's signature

	Site    string `cbor:"8,keyasint"`            // the site whose nodes may be the manager
	Submits bool   `cbor:"10,keyasint,omitempty"` // the hub of Site may submit pilots for the job

	Beat time.Duration `cbor:"12,keyasint"` // see [Advert]; it decides how soon a manager may replace the launcher

	// Sites lists the sites at which the manager may grant workers, including its own. For a sweep there is no other.
	Sites []SiteLimit `cbor:"11,keyasint"`
}

// A SiteLimit limits the use of one site under a [Mandate].
type SiteLimit struct {
	Site    string `cbor:"1,keyasint"`
	Workers uint32 `cbor:"2,keyasint"` // maximum number of workers at one time
	Until   int64  `cbor:"3,keyasint"` // expiry in Unix seconds, by the clock of the session's CA
}

// At returns the limits of a site. They are zero if the mandate does not list it.
func (m *Mandate) At(site string) SiteLimit {
	for _, s := range m.Sites {
		if s.Site == site {
			return s
		}
	}
	return SiteLimit{}
}

// Covers reports whether the mandate lists a site.
func (m *Mandate) Covers(site string) bool { return m.At(site).Workers > 0 }

// validate accepts nil, which is the mandate of a launcher.
func (m *Mandate) validate() error {
	if m == nil {
		return nil
	}
	if m.By.IsZero() || m.Size == 0 || m.Size > MaxRanks {
		return invalidf("mandate for %d workers has no launcher, or its size is out of range", m.Size)
	}
	if len(m.Sites) > MaxMandateSites || !m.Covers(m.Site) {
		return invalidf("mandate lists too many sites (%d), or omits its own site %.64q", len(m.Sites), m.Site)
	}

	for _, s := range m.Sites {
		invalidSite := s.Site == "" || IsGuest(s.Site)
		invalidLimits := s.Workers == 0 || s.Workers > m.Size || s.Until < 0
		if invalidSite || invalidLimits {
			return invalidf("mandate has invalid limits for site %.64q", s.Site)
		}
		if err := checkText("site", s.Site, MaxName); err != nil {
			return err
		}
	}
	return m.Author.validate()
}

// Sum returns the SHA-256 digest by which a [Mandate] identifies the program. It covers the command, the
// environment, the files and how they are handled. It omits Holders, which changes while a job runs.
func (p *Program) Sum() [32]byte {
	fixed := *p
	fixed.Holders = nil
	b, err := messages.enc.Marshal(&fixed)
	if err != nil {
		panic("wire: encode a program: " + err.Error()) // unreachable: only strings and numbers
	}
	return sha256.Sum256(b)
}
