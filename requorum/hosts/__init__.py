"""The deployment on hosts, which Requorum reaches over SSH: systemd, containers, Compose, kubeadm and OpenShift.

A layer imports only from the layers below it. From the top, they are `cluster`, `plugin`, `procedures`, `clients`,
`recovery`, `survey`, `operations | storage | platform`, `runtimes`, `diagnosis | changes`, `facts` and `launchers`.
"""
