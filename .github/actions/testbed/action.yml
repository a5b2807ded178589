name: testbed
description: Runs a command as root in a Debian container, with the conditions that tests with real servers need.
inputs:
  run:
    description: The command. It runs in a copy of the checkout, in /src.
    required: true
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get update
        apt-get install -y bzip2 iproute2 npm procps python3-pip python3-venv
        # The kernel is Ubuntu's, which forbids user namespaces to ordinary users.
        sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
        # Neither git nor Zorilla trusts source code in a directory of another user.
        cp -R . /src
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        generate-run-shell: false
        post-cleanup: none
    - shell: bash
      run: |
        cd /src
        export HOME=/root
        ${{ inputs.run }}
