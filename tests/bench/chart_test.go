package main

import (
	"encoding/xml"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChart(t *testing.T) {
	var svg struct {
		Texts []string `xml:"text"`
		Rects []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	require.NoError(t, xml.Unmarshal([]byte(chart([]result{
		{Row: "a<b", System: etcd, CPUUsPerOp: 100},
		{Row: "a<b", System: split, CPUUsPerOp: 50},
		{Row: "a<b", System: split + "@released", CPUUsPerOp: 60},
		{Row: "no-etcd", System: split, CPUUsPerOp: 1},
	})), &svg))
	require.Equal(t, []string{"a<b", "etcd 1.00x", "split 0.50x"}, svg.Texts[1:])
	require.Len(t, svg.Rects, 3) // with the background
	require.Equal(t, "430", svg.Rects[1].Width)
	require.Equal(t, "215", svg.Rects[2].Width)
}
