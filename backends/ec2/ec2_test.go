package ec2_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/golden"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestURL(t *testing.T) {
	for text, valid := range map[string]bool{
		"ec2://eu-west-1?profile=lab":           true,
		"ec2://RegionOne?endpoint=https://x:87": true,
		"ec2://eu-wset-1":                       false,
		"ec2://eu-west-1a":                      false,
		"ec2:":                                  false,
		"ec2://key:secret@eu-west-1":            false,
		"ec2://eu-west-1?endpoint=":             false, // an empty endpoint must not mean Amazon
		"ec2://eu-west-1?endpoint=x":            false,
		"ec2://eu-west-1?type=x":                false,
	} {
		u, _ := url.Parse(text)
		a, err := ec2.Parse(u)
		err = cmp.Or(err, a.CheckRegion())
		if (err == nil) != valid || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s: got %v, want valid = %v and no secret", text, err, valid)
		}
		if !valid {
			golden.Check(t, text, err)
		}
	}
}

func TestPrices(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	product := func(price string) string {
		return `{"product":{"attributes":{"instanceType":"g5.xlarge","vcpu":"4","memory":"1,024 GiB","gpu":"1"}},
			"terms":{"OnDemand":{"a":{"priceDimensions":{"b":{"unit":"Hrs","pricePerUnit":{` + price + `}}}}}}}`
	}
	for _, price := range []string{`"USD":"0.0000000000"`, `"CNY":"7"`} {
		if got, ok := ec2.ReadProduct(product(price)); ok {
			t.Errorf("the price %s was accepted as %v", price, got.Price)
		}
	}
	a := ec2.Address{Region: "eu-west-1"}
	read, _ := ec2.ReadProduct(product(`"USD":"1.1230000000"`))
	if err := a.Cache([]iaas.Type{read}); err != nil {
		t.Fatal(err)
	}
	want := []iaas.Type{{Name: "g5.xlarge", Arch: "amd64", Cores: 4, Memory: 1 << 40, GPUs: 1, Price: 1_123_000}}
	if c, fresh := a.Prices(); !fresh || !slices.Equal(c.Types, want) {
		t.Errorf("cached prices = %+v, want the stored type", c)
	}
	dir, _ := os.UserCacheDir()
	os.Chtimes(filepath.Join(dir, "zorilla", "prices", a.Region), time.Time{}, time.Now().Add(-25*time.Hour))
	if c, fresh := a.Prices(); fresh || len(c.Types) < 2 || c.Source == "" || strings.HasPrefix(c.Source, ec2.ListSource) {
		t.Errorf("prices after 25 hours = %+v, want the built-in table", c)
	}
	a.Endpoint = "https://elsewhere"
	if c, _ := a.Prices(); len(c.Types) > 0 {
		t.Errorf("Amazon's prices at another endpoint: %+v", c)
	}
}

func TestOwnAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.URL.Path[1:]) }))
	defer server.Close()
	for answer, good := range map[string]bool{"203.0.113.7": true, "0.0.0.0": false, "0.0.0.0/0": false, "<html>": false} {
		if p, err := ec2.OwnAddress(t.Context(), server.URL+"/"+answer); (err == nil) != good || good && p.String() != answer+"/32" {
			t.Errorf("%s: got %v, %v", answer, p, err)
		}
	}
}
