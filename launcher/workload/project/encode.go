package project

import (
	"bytes"
	"encoding/gob"
	"fmt"
)

// header returns pointers to the values from which [newProject] builds a project.
func header(o *Options, l *Location) []any {
	return []any{o, &l.Root, &l.Dir, &l.App, &l.start, &l.workDir}
}

// state returns pointers to the other fields that are set before [Project.Scan].
func (p *Project) state() []any {
	return append(p.Files.state(), &p.note, &p.Args.sitePaths, &p.Args.leftToImage, &p.Args.searchEntries)
}

// state returns pointers to all fields except the dependencies.
func (s *Selection) state() []any {
	return []any{
		&s.readsDir, &s.namedOnly, &s.all, &s.withPlaced, &s.withJars, &s.thin,
		&s.named, &s.forced, &s.requiredDirs, &s.inputs, &s.needed, &s.resultLinks,
		&s.places, &s.placeOf, &s.withheld, &s.secrets, &s.refused,
		&s.sources, &s.aliases, &s.leftOut, &s.warnings, &s.examined, &s.typed,
		&s.perTask, &s.common, &s.via, &s.unfiltered,
	}
}

// GobEncode encodes the project for another process on this machine, which scans it again.
func (p *Project) GobEncode() ([]byte, error) {
	var b bytes.Buffer
	enc := gob.NewEncoder(&b)
	for _, field := range append(header(&p.options, p.Location), p.state()...) {
		if err := enc.Encode(field); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// GobDecode is the inverse of GobEncode.
func (p *Project) GobDecode(data []byte) error {
	dec := gob.NewDecoder(bytes.NewReader(data))
	var o Options
	loc := new(Location)
	if err := decodeAll(dec, header(&o, loc)); err != nil {
		return err
	}

	*p = *newProject(o, loc)
	return decodeAll(dec, p.state())
}

func decodeAll(dec *gob.Decoder, fields []any) error {
	for _, field := range fields {
		if err := dec.Decode(field); err != nil {
			return err
		}
	}
	return nil
}

func (p place) GobEncode() ([]byte, error) {
	return fmt.Appendf(nil, "%q %q %d", p.src, p.at, p.kind), nil
}

func (p *place) GobDecode(data []byte) error {
	_, err := fmt.Sscanf(string(data), "%q %q %d", &p.src, &p.at, &p.kind)
	return err
}
