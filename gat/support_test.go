package gat_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func isRefusal(err error) bool {
	return gat.ClassOf(err) == gat.Invalid && errors.Is(err, gat.ErrCannot)
}

// A backend that accepts all of today's fields refuses one that is added to Resources later.
func TestNewResourceIsRefused(t *testing.T) {
	fields := slices.Collect(reflect.TypeFor[gat.Resources]().Fields())
	var support gat.Support
	for _, f := range fields {
		support.Fields = append(support.Fields, gat.Field(f.Name))
	}

	added := reflect.StructField{Name: "Future", Type: reflect.TypeFor[string]()}
	later := reflect.New(reflect.StructOf(append(fields, added))).Elem()
	later.FieldByName("Cores").SetInt(4)
	if err := support.CheckStruct(later.Interface()); err != nil {
		t.Errorf("a job without the new field: %v", err)
	}

	later.FieldByName(added.Name).SetString("course")
	err := support.CheckStruct(later.Interface())
	if !isRefusal(err) {
		t.Errorf("a job with the new field: got %v, want ErrCannot of class invalid", err)
	}
	golden.Check(t, "", err)
}

// supporting is a backend that accepts the given resources.
type supporting struct {
	gatmem.Backend
	support gat.Support
}

func (supporting) Schemes() []string      { return []string{"supporting"} }
func (b supporting) Support() gat.Support { return b.support }

func TestSubmitChecksResources(t *testing.T) {
	support := gat.Support{
		Title:     "Mem",
		Fields:    []gat.Field{gat.FieldQueue, gat.FieldNative},
		Ignored:   []gat.Field{gat.FieldDisk},
		ViaQueue:  []gat.Field{gat.FieldGPUs},
		ViaNative: []gat.Field{gat.FieldGPUs, gat.FieldExclusive},
	}
	accepted := []gat.Resources{
		{},
		{Shape: gat.Single, Nodes: 1, Native: []string{}},
		{Disk: 1},
		{GPUs: 1, Queue: "gpu"},
		{GPUs: 1, Exclusive: true, Native: []string{"-x"}},
	}
	refused := map[string]gat.Resources{
		"account":   {Account: "a", Queue: "q", Native: []string{"-x"}},
		"exclusive": {Exclusive: true, Queue: "q"},
		"GPUs":      {GPUs: 1, Native: []string{}},
		"inside":    {Inside: true},
		"nodes":     {Shape: gat.Multi},
	}

	bubble(t, func(t *testing.T) {
		machines := gatmem.Backend{"": cluster()}
		s := site(t, gat.SiteConfig{Backends: []gat.Backend{supporting{machines, support}}}, machines, "supporting:")
		for _, r := range accepted {
			if _, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep"), Resources: r}); err != nil {
				t.Errorf("%+v: %v", r, err)
			}
		}
		for name, r := range refused {
			ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep"), Resources: r})
			if !isRefusal(err) || len(ids) > 0 {
				t.Errorf("%+v: got %q, %v, want ErrCannot of class invalid", r, ids, err)
			}
			golden.Check(t, name, err)
		}

		head := s.Head()
		defer head.Close()
		if _, err := head.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep"), Resources: gat.Resources{Queue: "q"}}); !isRefusal(err) {
			t.Errorf("a queue at a plain host: got %v, want ErrCannot of class invalid", err)
		}
	})
}
