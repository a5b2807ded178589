package software

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/images"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/java"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The registry that a package comes from, and the login for it, depend on the environment of the user's
// zorilla command. A background session therefore downloads no packages itself. It receives a description
// of each layer, asks the user's command to prepare the [Set] for each platform, and then reads that set
// from the cache.

// A description is the form in which a [Layer] is passed to another process.
type description struct {
	Layer       wire.Layer
	From, Cache string
	Provides    source.Programs
	Dirs        []string
	Extended    bool
	Used        []source.Use // lets the other process judge the differences of a cached set

	// The source of a fallback is passed too, because a host may request it long after the command has exited.
	Java      *java.Source
	Libraries *libraries.Source
	Installed *libraries.Installed
}

func (d description) Label() string { return d.From }

func (d description) Programs() source.Programs { return d.Provides }

func (d description) Identify(io.Writer) error { return nil } // writes nothing, because d.Layer already has the digest

func (d description) Plan(*source.Plan) error {
	return errors.New("these packages can be downloaded only by the zorilla command that submitted the job")
}

// GobEncode describes the layer to another process of this machine.
func (l *Layer) GobEncode() ([]byte, error) {
	d := description{Layer: l.Layer, From: l.From, Provides: l.Programs, Dirs: l.Dirs, Extended: l.Extended}
	if l.cache != nil {
		d.Cache = l.cache.Dir
	}
	if l.query != nil && !l.InPlace() {
		d.Used = l.query.Used()
	}
	d.Java, _ = l.source.(*java.Source)
	d.Libraries, _ = l.source.(*libraries.Source)
	d.Installed, _ = l.source.(*libraries.Installed)
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(d)
	return b.Bytes(), err
}

// GobDecode reads a description. The caller must then call [List.Delegate].
func (l *Layer) GobDecode(data []byte) error {
	var d description
	err := gob.NewDecoder(bytes.NewReader(data)).Decode(&d)
	*l = Layer{Layer: d.Layer, From: d.From, Programs: d.Provides, Dirs: d.Dirs, Extended: d.Extended, source: d, cache: &cache.Cache{Dir: d.Cache}}
	l.query = source.NewQuery(Options{})
	l.query.Used = func() []source.Use { return d.Used }

	switch {
	case d.Java != nil:
		l.source = d.Java
	case d.Libraries != nil:
		l.source = d.Libraries
	case d.Installed != nil:
		l.source = d.Installed
	case l.IsFallback() && l.Needs.QEMU:
		l.source = images.QEMU{}
	case l.IsFallback() && l.Needs.Apptainer != nil:
		l.source = images.Apptainer{}
	}
	return err
}
