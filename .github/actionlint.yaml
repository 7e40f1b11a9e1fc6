# actionlint 1.7.12 is older than this runner of GitHub, and accepts its label only from here.
self-hosted-runner:
  labels: [ubuntu-26.04]
