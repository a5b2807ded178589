package packages

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io"
)

// The registry that a package comes from, and the login for it, depend on the environment of the user's
// zorilla command. A background session therefore downloads no packages itself. It receives a description
// of the packages, asks the user's command to prepare the [Set] for each platform, and then reads that set
// from the cache.

// A description is the form in which [Packages] are passed to another process.
type description struct {
	Name        [32]byte
	From, Cache string
}

func (d description) label() string            { return d.From }
func (d description) identify(io.Writer) error { return nil } // writes nothing, because d.Name already has the digest
func (d description) prepare(*preparation) error {
	return errors.New("these packages can be downloaded only by the zorilla command that submitted the job")
}

// GobEncode describes the packages to another process of this machine.
func (p *Packages) GobEncode() ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(description{p.name, p.From(), p.cache.Dir})
	return b.Bytes(), err
}

// GobDecode reads a description. The caller must then call [Packages.Delegate].
func (p *Packages) GobDecode(data []byte) error {
	var d description
	err := gob.NewDecoder(bytes.NewReader(data)).Decode(&d)
	*p = Packages{source: d, name: d.Name, cache: &Cache{d.Cache}}
	return err
}

// Delegate sets the function that [Packages.Prepare] calls when the cache has no [Set] for a platform. The
// function must put that set into the cache, or return an error.
func (p *Packages) Delegate(prepare func(ctx context.Context, on string, lacks []string) error) {
	p.delegate = prepare
}
