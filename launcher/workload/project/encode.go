package project

import (
	"bytes"
	"encoding/gob"
	"fmt"
)

// fields returns pointers to the fields that are set before [Project.Scan].
func (p *Project) fields() []any {
	return []any{&p.Root, &p.Dir, &p.App, &p.start, &p.workDir, &p.command, &p.script, &p.ownDirs, &p.noPackages, &p.namedOnly, &p.note,
		&p.named, &p.forced, &p.requiredDirs, &p.inputs, &p.places, &p.placeOf, &p.sitePaths, &p.perTask, &p.common, &p.via, &p.all, &p.thin,
		&p.hasImage, &p.image, &p.leftToImage, &p.untrusted, &p.withheld, &p.remote, &p.written, &p.targets, &p.bound}
}

// GobEncode encodes the project for another process on this machine, which scans it again.
func (p *Project) GobEncode() ([]byte, error) {
	var b bytes.Buffer
	enc := gob.NewEncoder(&b)
	for _, field := range p.fields() {
		if err := enc.Encode(field); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// GobDecode is the inverse of GobEncode.
func (p *Project) GobDecode(data []byte) error {
	*p = *newProject("", "", false)
	dec := gob.NewDecoder(bytes.NewReader(data))
	for _, field := range p.fields() {
		if err := dec.Decode(field); err != nil {
			return err
		}
	}
	return nil
}

func (o place) GobEncode() ([]byte, error) {
	return fmt.Appendf(nil, "%q %q %d", o.src, o.at, o.kind), nil
}

func (o *place) GobDecode(data []byte) error {
	_, err := fmt.Sscanf(string(data), "%q %q %d", &o.src, &o.at, &o.kind)
	return err
}
