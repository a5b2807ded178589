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
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestURL(t *testing.T) {
	for text, want := range map[string]string{
		"ec2://eu-west-1?profile=lab":           "<nil>",
		"ec2://RegionOne?endpoint=https://x:87": "<nil>",
		"ec2://eu-wset-1":                       "is no region",
		"ec2://eu-west-1a":                      "is no region",
		"ec2:":                                  "is no region",
		"ec2://key:secret@eu-west-1":            "credentials do not belong",
		"ec2://eu-west-1?endpoint=":             "empty", // it must not mean Amazon
		"ec2://eu-west-1?endpoint=x":            "no URL of a server",
		"ec2://eu-west-1?type=x":                "unknown",
	} {
		u, _ := url.Parse(text)
		a, err := ec2.Parse(u)
		if got := fmt.Sprint(cmp.Or(err, a.CheckRegion())); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %s, want %s", text, got, want)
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
			t.Errorf("%s is taken for %v", price, got.Price)
		}
	}
	a := ec2.Address{Region: "eu-west-1"}
	read, _ := ec2.ReadProduct(product(`"USD":"1.1230000000"`))
	if err := a.Keep([]iaas.Type{read}); err != nil {
		t.Fatal(err)
	}
	want := []iaas.Type{{Name: "g5.xlarge", Arch: "amd64", Cores: 4, Memory: 1 << 40, GPUs: 1, Price: 1_123_000}}
	if c, fresh := a.Prices(); !fresh || !slices.Equal(c.Types, want) {
		t.Errorf("kept prices: %+v", c)
	}
	dir, _ := os.UserCacheDir()
	os.Chtimes(filepath.Join(dir, "zorilla", "prices", a.Region), time.Time{}, time.Now().Add(-25*time.Hour))
	if c, fresh := a.Prices(); fresh || len(c.Types) < 2 || !strings.Contains(c.Source, "table of 20") {
		t.Errorf("a day later: %+v", c)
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
