# Installs a node on each machine of the group "dps_nodes", and joins them to one cluster. The first machine of
# the group creates it. Running it again changes nothing; with a new `dps_package` it updates one machine after the other.
#
# `dps_package` is the path of a tarball from `npm pack`, which is on the machines already.
#
#   ansible-playbook -i inventory.ini playbook.yaml -e dps_package=/opt/dps-node-0.5.0.tgz
- name: Storage nodes
  hosts: dps_nodes
  become: true
  serial: 1
  tasks:
    # Debian 13 and Ubuntu 25.10 have a version that is new enough (20.19). Others need NodeSource or similar.
    - name: Install Node.js and npm
      ansible.builtin.package:
        name: [nodejs, npm]

    # npm reports changes even if it has installed the same version again. So this compares the versions.
    - name: Install dps-node
      ansible.builtin.shell: |
        before=$(dps-node --version 2>/dev/null)
        npm install --global --no-fund --no-audit {{ dps_package | quote }} >&2 || exit
        [ "$(dps-node --version)" = "$before" ] || echo updated
      register: installed
      changed_when: installed.stdout == 'updated'
      notify: Restart the node

    - name: Create its user
      ansible.builtin.user:
        name: dps
        system: true
        home: /var/lib/dps-node
        create_home: false
        shell: /usr/sbin/nologin

    - name: Install the service
      ansible.builtin.copy:
        src: ../systemd/dps-node.service
        dest: /etc/systemd/system/dps-node.service
        mode: '0644'
      notify: Restart the node

    - name: See whether this machine was set up before
      ansible.builtin.stat:
        path: /etc/dps-node.env
      register: settings

    - name: Invite it to the cluster of the first machine
      ansible.builtin.command: dps-node cluster invite --data-dir /var/lib/dps-node
      delegate_to: "{{ groups['dps_nodes'][0] }}"
      register: invitation
      changed_when: true
      no_log: true
      when: inventory_hostname != groups['dps_nodes'][0] and not settings.stat.exists

    - name: Write its settings
      ansible.builtin.copy:
        content: |
          DPS_NODE_NAME={{ inventory_hostname_short }}
          DPS_CLUSTER_JOIN={{ invitation.stdout | default('') }}
        dest: /etc/dps-node.env
        mode: '0600'
      no_log: true
      when: not settings.stat.exists

    - name: Apply what has changed
      ansible.builtin.meta: flush_handlers

    - name: Start it, also with the machine
      ansible.builtin.systemd_service:
        name: dps-node
        state: started
        enabled: true
        daemon_reload: true

    - name: Wait until it works and has joined
      ansible.builtin.command: dps-node diag healthy --data-dir /var/lib/dps-node
      register: health
      until: health.rc == 0
      changed_when: false
      retries: 60
      delay: 2

  handlers:
    - name: Restart the node
      ansible.builtin.systemd_service:
        name: dps-node
        state: restarted
        daemon_reload: true
