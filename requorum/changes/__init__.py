"""The changes: idempotent values that describe everything Requorum can do to a host."""

from requorum.changes.backup import CopyConfiguration, CopyTree, RemovePartialCopies, SaveSnapshot
from requorum.changes.base import Change, ChangeFailedError, ChangeSequence, ClientChange, Shell
from requorum.changes.certificates import (
    InstallCertificates,
    MakeRequest,
    RemoveCertificateRequests,
    RestoreCertificates,
    SignRequest,
    SignWithKubeadmCa,
)
from requorum.changes.config import SetForce
from requorum.changes.data_dir import CreateDataDir, MoveAside, MoveBack
from requorum.changes.fetch import FetchTree
from requorum.changes.files import EditFile, RemoveFile, RemoveUnfinished, WriteFile
from requorum.changes.local import CopyLocalFile, EditLocalFile, RemoveUnfinishedLocalFile, WriteLocalCopy
from requorum.changes.membership import AddMember, DisarmNoSpace, PromoteMember, RemoveMember, UpdatePeerUrls
from requorum.changes.rollback import RestoreFile, RestoreWal
from requorum.changes.service import DisableEtcd, EnableEtcd, ReloadUnits, RunEtcd, StartEtcd, StopEtcd
from requorum.changes.settings import EditSettings, ReloadSettings
from requorum.changes.v2 import BackUpV2
from requorum.changes.wal import Append, CommitWal, VerifyOnCopy

__all__ = [
    "AddMember",
    "Append",
    "BackUpV2",
    "Change",
    "ChangeFailedError",
    "ChangeSequence",
    "ClientChange",
    "CommitWal",
    "CopyConfiguration",
    "CopyLocalFile",
    "CopyTree",
    "CreateDataDir",
    "DisableEtcd",
    "DisarmNoSpace",
    "EditFile",
    "EditLocalFile",
    "EditSettings",
    "EnableEtcd",
    "FetchTree",
    "InstallCertificates",
    "MakeRequest",
    "MoveAside",
    "MoveBack",
    "PromoteMember",
    "ReloadSettings",
    "ReloadUnits",
    "RemoveCertificateRequests",
    "RemoveFile",
    "RemoveMember",
    "RemovePartialCopies",
    "RemoveUnfinished",
    "RemoveUnfinishedLocalFile",
    "RestoreCertificates",
    "RestoreFile",
    "RestoreWal",
    "RunEtcd",
    "SaveSnapshot",
    "SetForce",
    "Shell",
    "SignRequest",
    "SignWithKubeadmCa",
    "StartEtcd",
    "StopEtcd",
    "UpdatePeerUrls",
    "VerifyOnCopy",
    "WriteFile",
    "WriteLocalCopy",
]
