version: v2
# test/format/fingerprint.test.ts runs `buf breaking` against the protos of each release.
breaking:
  use: [FILE]
# `npm run check` runs `buf lint` with these rules.
lint:
  use: [STANDARD, COMMENT_RPC]
  # Copies of gRPC's own definitions.
  ignore: [grpc]
  ignore_only:
    # A manifest's bytes are part of CIDs, so its kinds keep their numbers.
    ENUM_ZERO_VALUE_SUFFIX: [dps/content/v1/manifest.proto]
    ENUM_VALUE_PREFIX: [dps/content/v1/manifest.proto]
    # protons 9.0.2 can't generate from a file whose package has a dot (findings/protons-dotted-package.sh).
    PACKAGE_DEFINED: &peers
      - dps/call
      - dps/cluster
      - dps/content
      - dps/device
      - dps/durability
      - dps/exchange
      - dps/ipfs
      - dps/metadata
      - dps/network
      - dps/raft
      - dps/ticket
    PACKAGE_SAME_DIRECTORY: *peers
