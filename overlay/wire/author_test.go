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

// TestSigned changes every field of what authors sign, however deep: the bytes
// that are signed change with all but those that are named.
func TestSigned(t *testing.T) {
	for name, tt := range map[string]struct {
		word interface{ AppendSigned([]byte) []byte }
		free string // what others may change
	}{
		"advert":  {&advert, "To Hops Mandate Author.Signature"},
		"closed":  {&closed, "Ack Mandate Author.Signature"},
		"table":   {&table, "Author.Signature"},
		"notice":  {&notice, "Author.Signature"},
		"mandate": {&mandate, "Author.Signature"},
	} {
		t.Run(name, func(t *testing.T) {
			before := tt.word.AppendSigned(nil)
			fields := 0
			change(reflect.ValueOf(tt.word).Elem(), "", func(field string) {
				fields++
				free := slices.ContainsFunc(strings.Fields(tt.free), func(f string) bool { return field == f || strings.HasPrefix(field, f+".") })
				if same := bytes.Equal(tt.word.AppendSigned(nil), before); same != free {
					t.Errorf("%s changes what is signed: %v, want %v", field, !same, !free)
				}
			})
			if fields < 6 || !bytes.Equal(tt.word.AppendSigned(nil), before) {
				t.Errorf("%d fields were changed and changed back", fields)
			}
		})
	}
}

// change changes one thing at a time in a value, tells of it, and changes it
// back.
func change(v reflect.Value, name string, told func(field string)) {
	old := reflect.New(v.Type()).Elem()
	old.Set(v)
	try := func(what string) {
		told(strings.TrimPrefix(what, "."))
		v.Set(old)
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.Tag.Get("cbor") != "-" {
				change(v.Field(i), name+"."+field.Name, told)
			}
		}
	case reflect.Pointer:
		v.SetZero()
		try(name)
		change(v.Elem(), name, told)
	case reflect.Slice:
		v.Set(old.Slice(0, old.Len()-1))
		try(name)
		change(v.Index(0), name+"."+strconv.Itoa(0), told)
	case reflect.Array:
		change(v.Index(v.Len()-1), name, told)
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

// TestProgramSum: a mandate names what is run, not who has its files.
func TestProgramSum(t *testing.T) {
	p := program
	p.Holders = nil
	if p.Sum() != program.Sum() {
		t.Error("the holders of the files change the sum")
	}
	for name, f := range map[string]func(*wire.Program){
		"command":     func(p *wire.Program) { p.Argv = []string{"/bin/sh"} },
		"environment": func(p *wire.Program) { p.Env = append(slices.Clip(p.Env), "LD_PRELOAD=x") },
		"files":       func(p *wire.Program) { p.Root[0]++ },
	} {
		p := program
		if f(&p); p.Sum() == program.Sum() {
			t.Errorf("another %s has the same sum", name)
		}
	}
}
