// Package unmarshal decodes the frequent requests of etcd's API without reflection and without a copy of keys and values.
//
// It promises that each result, and each error, is that of proto.Unmarshal: what clients do not usually send is left to that.
//
// It asks its caller not to change the encoded request any more, in which keys and values lie. Who keeps one of them keeps all of it.
package unmarshal
