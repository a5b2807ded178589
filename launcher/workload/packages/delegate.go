package packages

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io"
)

// Which registry a package comes from, and with which login, depends on the environment of the user's
// command. So a session in the background makes no sets: it gets a description of the packages, has
// the command make each set, and finds that in the cache.

// description is what another process gets of [Packages].
type description struct {
	Name        [32]byte
	From, Cache string
}

func (d description) label() string            { return d.From }
func (d description) identify(io.Writer) error { return nil } // it has its name
func (d description) prepare(*preparation) error {
	return errors.New("only the command that named these packages can fetch them")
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

// Delegate names the function that has a set made which is not in the cache.
func (p *Packages) Delegate(prepare func(ctx context.Context, on string, lacks []string) error) {
	p.delegate = prepare
}
