"""The launchers of a member whose definition Requorum cannot edit. Each is one file behind `base.LauncherKind`."""
