# The .deb and .rpm packages. dist.sh sets the variables.
name: holdfast
version: ${VERSION}
arch: ${ARCH}
section: database
maintainer: The Holdfast authors
license: Apache-2.0
description: |
  Distributed key-value store that speaks etcd's v3 API
  Contains the standalone server and the four services of a split cluster.
contents:
  - {src: "${STAGE}", dst: /usr, type: tree, expand: true}
  - {src: deploy/packaging/holdfast.yml, dst: /etc/holdfast/holdfast.yml, type: config|noreplace, file_info: {mode: 0644}}
scripts:
  postinstall: deploy/packaging/postinstall.sh
  preremove: deploy/packaging/preremove.sh
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
