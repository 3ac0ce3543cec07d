# The contracts between services. Packages are holdfast.<part>.v1 in holdfast/<part>/v1.
version: v2
modules:
  - path: .
lint:
  use:
    - STANDARD
  except:
    # A stream's messages are named for what they carry (a batch, a notice), not for the call that carries them, and the
    # same message goes over several calls.
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    # Services are named for the part that serves them.
    - SERVICE_SUFFIX
# Fields and enum values may be renamed, or deleted if their numbers are reserved. Services and RPCs must stay.
# tools/scripts/contract-check.sh has stricter rules for feed.proto.
breaking:
  use:
    - WIRE
    - PACKAGE_SERVICE_NO_DELETE
    - RPC_NO_DELETE
