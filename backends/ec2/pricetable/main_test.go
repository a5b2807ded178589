package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestConvert(t *testing.T) {
	var listings []string
	for _, l := range [][]any{
		{"us-east-1", "a1.large", "Linux", "0.05"},
		{"us-east-1", "c7g.large", "Linux", "0.07"},
		{"us-east-1", "c7g.large", "Linux", "0.08"},
		{"us-east-1", "c7g.large", "Windows", "0.2"},
		{"us-east-1", "g5.2xlarge", "Linux", "0"},
		{"eu-(zurich)", "g5.2xlarge", "Linux", "1.35"},
		{"us-east-(dallas)", "c7g.large", "Linux", "0.1"},
		{"aws-govcloud-(us)", "c7g.large", "Linux", "0.1"},
	} {
		listings = append(listings, fmt.Sprintf(`{"region":%q,"attributes":{"instanceType":%q,"operatingSystem":%q},"pricePerUnit":%q}`, l...))
	}
	dir := fstest.MapFS{
		"ec2-transformed.json": {Data: []byte("[" + strings.Join(listings, ",") + "]")},
		"locations.json": {Data: []byte(`{
			"US East (N. Virginia)": {"code": "us-east-1", "type": "AWS Region"},
			"EU (Zurich)": {"code": "eu-central-2", "type": "AWS Region"},
			"US East (Dallas)": {"code": "us-east-1-dfw-1", "type": "AWS Local Zone"},
			"AWS GovCloud (US)": {"code": "us-gov-west-1", "type": "AWS Region"}}`)},
		"instance_types.json": {Data: []byte(`{
			"c7g.large": {"ProcessorInfo": {"SupportedArchitectures": ["arm64"]}, "VCpuInfo": {"DefaultVCpus": 2}, "MemoryInfo": {"SizeInMiB": 4096}},
			"g5.2xlarge": {"ProcessorInfo": {"SupportedArchitectures": ["x86_64"]}, "VCpuInfo": {"DefaultVCpus": 8}, "MemoryInfo": {"SizeInMiB": 32768},
				"GpuInfo": {"Gpus": [{"Count": 1}]}}}`)},
	}
	got, err := convert(dir, "# a comment\neu-central-2 c7g.large 0.09\n")
	want := `eu-central-2 c7g.large arm64 2 4096 0 0.090000
eu-central-2 g5.2xlarge amd64 8 32768 1 1.350000
us-east-1 c7g.large arm64 2 4096 0 0.080000
`
	if got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := convert(dir, "us-east-1 c7i.large 0.09\n"); err == nil {
		t.Error("a type with unknown hardware was accepted")
	}
	dir["ec2-transformed.json"].Data = []byte("404: Not Found\n")
	if _, err := convert(dir, ""); err == nil {
		t.Error("an error page was accepted as a price list")
	}
}
