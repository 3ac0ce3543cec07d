// Package usage attributes a proxy's load to clients and key prefixes, and merges the reports of all
// proxies for `holdfast top` and the console.
//
// Memory is fixed: a sketch keeps only the heavy hitters. CPU time is limited too: above samplesPerSecond
// the Recorder samples, and weights each sample so that the estimates stay unbiased. Large and slow calls
// are more likely to be sampled, because a few of them can make up most of the load.
//
// Proxies do not connect to each other. Each one sends its report to the leader, which keeps it in memory.
package usage
