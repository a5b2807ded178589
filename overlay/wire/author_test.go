package wire_test

import (
	"bytes"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var (
	author  = wire.Author{Role: wire.RoleLauncher, Site: "home", Proof: []byte{4, 5}, Signature: bytes.Repeat([]byte{9}, wire.SignatureSize)}
	issuer  = wire.Author{Role: wire.RoleLauncher, Site: "home", Proof: []byte{6}, Signature: author.Signature}
	mandate = wire.Mandate{Node: id(1), Job: jobID, Program: program.Sum(), Size: 40, Until: 1 << 33, By: id(9), Author: &issuer}
	notice  = wire.Notice{Origin: id(2), Seq: 5, Suspects: []wire.Subject{{ID: id(7), Incarnation: 3}}, Clears: []wire.Subject{{ID: id(8), Incarnation: 2}},
		Accuses: []wire.NodeID{id(4)}, Recants: []wire.NodeID{id(5)}, Dead: []wire.NodeID{id(9)}, By: []wire.NodeID{id(2), id(3)}, Reason: wire.Reason{Code: wire.ReasonDisconnected}, Author: &author}
	closed = wire.Closed{Job: jobID, Epoch: 1, Ack: true, Primary: id(1), Author: &author, Mandate: &mandate}
)

// TestSigned changes each field of each signed message, including nested fields. Every change must alter
// the signed bytes, except in the fields listed as unsigned.
func TestSigned(t *testing.T) {
	advert := advert
	advert.Needs.Sites = []string{"a", "b"}
	for name, tt := range map[string]struct {
		message interface{ AppendSigned([]byte) []byte }
		free    string // fields that a relay may change
	}{
		"advert":  {&advert, "To Hops Mandate Author.Signature"},
		"closed":  {&closed, "Ack Mandate Author.Signature"},
		"table":   {&table, "Author.Signature"},
		"notice":  {&notice, "Author.Signature"},
		"mandate": {&mandate, "Author.Signature"},
	} {
		t.Run(name, func(t *testing.T) {
			before := tt.message.AppendSigned(nil)
			fields := 0
			change(reflect.ValueOf(tt.message).Elem(), "", func(field string) {
				fields++
				free := slices.ContainsFunc(strings.Fields(tt.free), func(f string) bool { return field == f || strings.HasPrefix(field, f+".") })
				if same := bytes.Equal(tt.message.AppendSigned(nil), before); same != free {
					t.Errorf("signature covers field %s = %v, want %v", field, !same, !free)
				}
			})
			if fields < 6 || !bytes.Equal(tt.message.AppendSigned(nil), before) {
				t.Errorf("changed %d fields; want at least 6, and the original signed bytes afterwards", fields)
			}
		})
	}
}

// change modifies one field of v at a time, calls check with the field's path, and restores the field.
func change(v reflect.Value, name string, check func(field string)) {
	old := reflect.New(v.Type()).Elem()
	old.Set(v)
	try := func(what string) {
		check(strings.TrimPrefix(what, "."))
		v.Set(old)
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.Tag.Get("cbor") != "-" {
				change(v.Field(i), name+"."+field.Name, check)
			}
		}
	case reflect.Pointer:
		v.SetZero()
		try(name)
		change(v.Elem(), name, check)
	case reflect.Slice:
		v.Set(old.Slice(0, old.Len()-1))
		try(name)
		change(v.Index(0), name+"."+strconv.Itoa(0), check)
	case reflect.Array:
		change(v.Index(v.Len()-1), name, check)
	case reflect.String:
		v.SetString(v.String() + "x")
		try(name)
	case reflect.Bool:
		v.SetBool(!v.Bool())
		try(name)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(v.Float() + 1)
		try(name)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(v.Int() + 1)
		try(name)
	default:
		v.SetUint(v.Uint() + 1)
		try(name)
	}
}

// The sum in a mandate covers the program, but not the list of nodes that hold its files.
func TestProgramSum(t *testing.T) {
	p := program
	p.Holders = nil
	if p.Sum() != program.Sum() {
		t.Error("Sum depends on Holders")
	}
	for name, f := range map[string]func(*wire.Program){
		"command":     func(p *wire.Program) { p.Argv = []string{"/bin/sh"} },
		"environment": func(p *wire.Program) { p.Env = append(slices.Clip(p.Env), "LD_PRELOAD=x") },
		"files":       func(p *wire.Program) { p.Root[0]++ },
	} {
		p := program
		if f(&p); p.Sum() == program.Sum() {
			t.Errorf("changing the %s does not change Sum", name)
		}
	}
}
