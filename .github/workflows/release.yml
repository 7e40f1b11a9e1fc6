# For a tag such as v1.2.3: runs .ci/release, and publishes its results under the name of this repository.
# The attestations are signed with the identity of this workflow, so there are no secrets to set up.
# The images are files of the release. If the repository's variable REGISTRY names GitHub's registry, they also go there.
name: Release

on:
  push:
    tags: ['v*']

permissions: {}

defaults:
  run:
    shell: bash

env:
  GH_REPO: ${{ github.repository }}
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  # It runs the compilers and the packages of others, so it may not write or sign anything.
  build:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    permissions:
      actions: read
      contents: read
    outputs:
      image: ${{ steps.build.outputs.image }}
    steps:
      - name: Refuse a commit whose tests have not passed
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          passed=$(gh run list --workflow ci.yml --commit "$GITHUB_SHA" --event push --status success \
            --json databaseId --jq length)
          if [ "$passed" = 0 ]; then
            echo "::error::CI has not passed for $GITHUB_SHA on main. When it has, run this workflow again."
            exit 1
          fi
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Let Docker run arm64 containers
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y --no-install-recommends qemu-user-binfmt
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: release
          create-args: kubernetes-helm syft
      - id: build
        run: |
          export IMAGE_REPOSITORY=${REGISTRY:+$REGISTRY/${GH_REPO,,}}
          echo "image=$IMAGE_REPOSITORY" >>"$GITHUB_OUTPUT"
          micromamba run -n release .ci/release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: build-release
          compression-level: 0

  publish:
    needs: build
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    permissions:
      artifact-metadata: write
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      IMAGE: ${{ needs.build.outputs.image }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Push the images, each under one tag for both architectures
        id: images
        if: env.IMAGE
        run: |
          version=${GITHUB_REF_NAME#v}
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for file in *.images.tar.gz; do docker load --input "$file"; done
          push() { # TAG: prints its digest
            for arch in amd64 arm64; do
              docker tag "simple-kv:$1-$arch" "$IMAGE:$1-$arch"
              docker push "$IMAGE:$1-$arch" >&2
            done
            docker buildx imagetools create --tag "$IMAGE:$1" "$IMAGE:$1-amd64" "$IMAGE:$1-arm64" >&2
            docker buildx imagetools inspect "$IMAGE:$1" --format '{{json .Manifest}}' | jq -e -r .digest
          }
          shopt -s inherit_errexit
          default=$(push "$version")
          redis=$(push "$version-redis")
          printf '%s\n' "default=$default" "redis=$redis" >>"$GITHUB_OUTPUT"
      - name: Sign the default image
        if: env.IMAGE
        uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.images.outputs.default }}
          push-to-registry: true
      - name: Sign the image for services of Redis
        if: env.IMAGE
        uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.images.outputs.redis }}
          push-to-registry: true
      - name: Sign the files
        uses: actions/attest@v4
        with:
          subject-path: |
            simple-kv*
            SHA256SUMS
      # Last, so that a release which users can see is complete and signed.
      - name: Publish the release
        run: |
          version=${GITHUB_REF_NAME#v}
          gh release create "$GITHUB_REF_NAME" simple-kv* SHA256SUMS --verify-tag --title "simple-kv $version" \
            --notes-file - <<TEXT
          \`docker load --input simple-kv_${version}_amd64.images.tar.gz\` installs the images simple-kv and simple-kv:redis; on a Mac, take the file for arm64.
          ${IMAGE:+Or pull $IMAGE:$version or $IMAGE:$version-redis.}

          To check that this repository has built a file:

              gh attestation verify simple-kv_${version}_amd64.deb --repo $GH_REPO
          TEXT
