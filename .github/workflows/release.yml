# Publishes the packages of `make dist`, the images and the chart for a version tag, once CI has passed.
# The tags of single modules, such as deploy/v1.2.3, do not match the pattern. Push the version tag
# alone: GitHub starts no workflow for a push of more than three tags.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  # `make release` tags a commit that only sets versions and is never the tip of main. CI runs on the
  # commit after it, which has the same code.
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      actions: read
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Wait for CI
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          commit=$(git rev-list --ancestry-path --topo-order HEAD..origin/main | tail -n 1)
          [[ $commit && $(git log -1 --format=%s "$commit") == "Resume development after $GITHUB_REF_NAME" ]] ||
            { echo 'main lacks the commits of make release: push it and run this workflow again' >&2; exit 1; }
          for _ in {1..30}; do
            run=$(gh run list --workflow ci.yml --event push --commit "$commit" --json databaseId --jq '.[0].databaseId // empty')
            [[ -z $run ]] || exec gh run watch "$run" --exit-status --interval 120
            sleep 10
          done
          echo "CI has not run on $commit" >&2
          exit 1

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # a release must not contain what another workflow cached
      - name: Check the tag
        run: |
          [[ $GITHUB_REF_NAME =~ ^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]] ||
            { echo 'the tag is not a version such as v1.2.3' >&2; exit 1; }
      - run: make dist VERSION="$GITHUB_REF_NAME"
      - name: Publish the images and the chart
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
        run: |
          registry=${REGISTRY:?set the repository variable REGISTRY}/${GITHUB_REPOSITORY_OWNER,,}
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          make images VERSION="$GITHUB_REF_NAME"
          names=$(make --silent image-names)
          for name in $names; do
            docker tag "holdfast/$name:$GITHUB_REF_NAME" "$registry/$name:$GITHUB_REF_NAME"
            docker push "$registry/$name:$GITHUB_REF_NAME"
            echo "- Image for linux/amd64: \`$registry/$name:$GITHUB_REF_NAME\`" >>"$RUNNER_TEMP/notes.md"
          done
          sed -i "s#^  repository: holdfast\$#  repository: $registry#" deploy/helm/holdfast/values.yaml
          helm package deploy/helm/holdfast --version "${GITHUB_REF_NAME#v}" --app-version "$GITHUB_REF_NAME"
          helm push "holdfast-${GITHUB_REF_NAME#v}.tgz" "oci://$registry/charts"
          echo "- Helm chart: \`oci://$registry/charts/holdfast\`" >>"$RUNNER_TEMP/notes.md"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          flags=(--verify-tag --generate-notes --notes-file "$RUNNER_TEMP/notes.md")
          [[ $GITHUB_REF_NAME != *-* ]] || flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" dist/*
