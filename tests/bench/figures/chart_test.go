package main

import (
	"encoding/xml"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChart(t *testing.T) {
	measured := results{
		{"put", etcd, p99}: {90}, {"put", standalone, p99}: {30},
		{"put", etcd, rate}: {1000}, {"put", standalone, rate}: {5000},
	}
	path := write(t, "")
	require.NoError(t, writeChart(path, []panel{
		{"Latency", "A & B", []line{versus("p99", "put", p99, " ms")}},
		{"Throughput", "C", []line{versus("Puts", "put", rate, "")}},
	}, measured))
	require.Error(t, writeChart(path, comparison(), measured), "it must leave the file alone")

	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var chart struct {
		Texts []string `xml:"text"`
		Bars  []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	require.NoError(t, xml.Unmarshal(data, &chart))
	require.Equal(t, []string{
		"Latency", "A & B", "Shorter is better", "p99", "etcd", "90 ms", "Holdfast", "30 ms",
		"Throughput", "C", "Longer is better", "Puts", "etcd", "1,000", "Holdfast", "5,000",
	}, chart.Texts)
	var widths []string
	for _, bar := range chart.Bars[1:] { // the first is the background
		widths = append(widths, bar.Width)
	}
	require.Equal(t, []string{"135", "45", "27", "135"}, widths)
}
