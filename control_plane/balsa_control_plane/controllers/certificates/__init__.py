"""Certificate signing requests: approved where that is safe, signed when approved, cleaned up afterwards."""

from balsa_control_plane.controllers.certificates.approver import CertificateApprover
from balsa_control_plane.controllers.certificates.cleaner import CertificateCleaner, PodCertificateCleaner
from balsa_control_plane.controllers.certificates.signer import CertificateSigner
from balsa_control_plane.controllers.certificates.trust_bundle import TrustBundlePublisher

__all__ = [
    "CertificateApprover",
    "CertificateCleaner",
    "CertificateSigner",
    "PodCertificateCleaner",
    "TrustBundlePublisher",
]
